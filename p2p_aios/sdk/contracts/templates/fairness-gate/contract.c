// A policy: it allows a model only if the validators have found that it meets a fairness standard.
#include "aios.h"

static const u8 STANDARD = 0;

METHOD(init) {
    u64 number = arg_u64();
    REQUIRE(number, "standards are numbered from 1");
    STORE(STANDARD, number);
}

METHOD(standard) {
    u64 number;
    (void)LOAD(STANDARD, number);
    OUTPUT(number);
}

METHOD(allow_model) {
    u64 number;
    (void)LOAD(STANDARD, number);
    Fairness fairness;
    REQUIRE(aios_read_fairness(arg_u64(), number, &fairness),
            "the model has no audit under the standard; see `aios fairness audit`");
    REQUIRE(fairness.status != AUDIT_OPEN, "the audit of the model is still open");
    REQUIRE(fairness.status == AUDIT_PASSED, "the model has not passed its audit");
}
