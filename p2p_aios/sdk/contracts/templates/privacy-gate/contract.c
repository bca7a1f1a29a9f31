// A policy: it allows a task, or the model of a task, only with a guarantee of at most your epsilon
// and delta. It can also demand masks. A delta of 10^-6 is "one in" 1000000.
//
// A guarantee covers one task, and a model's parents may have learned from the same rows. So each of
// their tasks needs a guarantee too, and the limits hold for the sums. Noise alone is no guarantee.
// No contract can see what first weights have learned if their task names no parent.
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

static Hash task_of(u64 number) {
    Model model;
    REQUIRE(aios_read_model(number, &model), "there is no such model");
    return model.task;
}

static void check(Hash id) {
    Limits left;
    (void)LOAD(LIMITS, left);
    for (Task task;; id = task_of(task.parent)) {
        Privacy privacy;
        REQUIRE(aios_read_task(&id, &task) && aios_read_privacy(&id, &privacy),
                "the chain has no task that tells its privacy, or that of a parent");
        REQUIRE(privacy.epsilon != NO_GUARANTEE, "the task or a parent has no guarantee; see --epsilon");
        REQUIRE(privacy.epsilon <= left.epsilon, "the epsilon of the task and its parents is too large");
        REQUIRE(privacy.delta <= left.delta, "the delta of the task and its parents is too large");
        REQUIRE(privacy.groups || !left.needs_masks, "the task or a parent has no masks; see --masked");
        if (!task.parent) return;
        left.epsilon -= privacy.epsilon;
        left.delta -= privacy.delta;
    }
}

METHOD(allow_task) { check(arg_hash()); }

METHOD(allow_model) { check(task_of(arg_u64())); }
