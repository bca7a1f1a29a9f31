// A policy: it allows a task or a model only if all its datasets have terms of use that you accept.
// The same must hold for the models from which it has started.
//
// Terms are numbers of the Data Use Ontology: 4 no restriction, 42 research, 6 health research,
// 46 non-commercial, 19 publication, 20 collaboration, 21 ethics approval, 29 return to the owner.
#include "aios.h"

static const u64 KNOWN = 1 << 4 | 1 << 6 | 7 << 19 | 1 << 29 | 1ULL << 42 | 1ULL << 46;
static const u8 ACCEPTED = 0;

METHOD(init) {
    u64 accepted = 0;
    for (u32 count = arg_u32(); count; count--) {
        u32 term = arg_u32();
        REQUIRE(term < 64 && KNOWN >> term & 1, "there is no such term; see contract.c");
        accepted |= 1ULL << term;
    }
    STORE(ACCEPTED, accepted);
}

static Hash task_of(u64 number) {
    Model model;
    REQUIRE(aios_read_model(number, &model), "there is no such model");
    return model.task;
}

static void check(Hash id) {
    u64 accepted;
    (void)LOAD(ACCEPTED, accepted);
    for (Task task;; id = task_of(task.parent)) {
        REQUIRE(aios_read_task(&id, &task), "the chain has no task that tells its data");
        REQUIRE(task.dataset_count, "the task names no datasets");
        for (u32 n = 0; n < task.dataset_count; n++) {
            Dataset dataset;
            REQUIRE(aios_read_dataset(&task.datasets[n], &dataset) && !(dataset.terms & ~accepted),
                    "a dataset has terms of use that are not accepted");
        }
        if (!task.parent) return;
    }
}

METHOD(allow_task) { check(arg_hash()); }

METHOD(allow_model) { check(task_of(arg_u64())); }
