// A policy: it allows a task, or the model of a task, only with a guarantee of at most your epsilon
// and delta. It can also demand masks. A delta of 10^-6 is "one in" 1000000.
//
// A guarantee covers one task. It says nothing of what the first weights had learned before.
#include "aios.h"

static const u64 DELTA_ONE = 1000000000000000000;
static const u8 LIMITS = 0;
typedef PACKED { u64 epsilon, delta; bool needs_masks; } Limits;

METHOD(init) {
    i64 millionths = arg_i64();
    u64 one_in = arg_u64();
    REQUIRE(0 < millionths && millionths <= 1000000000000000, "epsilon must be 10^-6 to 10^9");
    REQUIRE(100 <= one_in && one_in <= DELTA_ONE, "delta must be one in 100 to one in 10^18");
    Limits limits = {millionths * 1000, DELTA_ONE / one_in, arg_bool()};
    STORE(LIMITS, limits);
}

static void check(Hash task) {
    Limits limits;
    (void)LOAD(LIMITS, limits);
    Privacy privacy;
    REQUIRE(aios_read_privacy(&task, &privacy), "the chain has no task that tells its privacy");
    REQUIRE(privacy.epsilon != NO_GUARANTEE, "the task has no guarantee; see --epsilon");
    REQUIRE(privacy.epsilon <= limits.epsilon, "the epsilon of the task is too large");
    REQUIRE(privacy.delta <= limits.delta, "the delta of the task is too large");
    REQUIRE(privacy.groups || !limits.needs_masks, "the task has no masks; see --masked");
}

METHOD(allow_task) { check(arg_hash()); }

METHOD(allow_model) {
    Model model;
    REQUIRE(aios_read_model(arg_u64(), &model), "there is no such model");
    check(model.task);
}
