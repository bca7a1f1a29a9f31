// Holds coins, and pays them if the model of a task reaches a score before a deadline.
//
// It names a task, and not any model, because a task chooses its own test rows: look at them before
// you deploy this. Each of its policies needs the method allow_model.
#include "aios.h"

#define IS(text, name) (text.size == sizeof name - 1 && !__builtin_memcmp(text.bytes, TEXT(name)))

static const u8 TERMS = 0;
static PACKED {
    Hash task;
    Address payee, sponsor;
    i64 least;
    u64 deadline;
    u32 metric_size, policy_count;
    u8 metric[16];
    Address policies[4];
} terms;

METHOD(init) {
    REQUIRE(aios_value(), "send the prize with --value");
    terms.sponsor = caller();
    terms.task = arg_hash();
    Task task;
    REQUIRE(aios_read_task(&terms.task, &task), "there is no such task");
    Slice metric = arg_bytes();
    REQUIRE(IS(metric, "accuracy") || IS(metric, "auc") || IS(metric, "f1") || IS(metric, "r2"),
            "the metric is accuracy, auc, f1 or r2");
    __builtin_memcpy(terms.metric, metric.bytes, terms.metric_size = metric.size);
    terms.least = arg_i64();
    REQUIRE(terms.least <= 1000000, "no score is above 1; write 85 % as 0.85");
    terms.payee = arg_address();
    terms.deadline = aios_height() + arg_u32();
    terms.policy_count = arg_u32();
    REQUIRE(terms.policy_count <= 4, "at most 4 policies");
    for (u32 n = 0; n < terms.policy_count; n++) terms.policies[n] = arg_address();
    STORE(TERMS, terms);
}

static void pay(const Address *recipient) {
    Address own;
    aios_address(&own);
    PACKED { Address to; u64 amount; } event = {*recipient, aios_balance(&own)};
    REQUIRE(event.amount, "it has been paid already");
    aios_transfer(recipient, event.amount);
    EMIT("Paid", event);
}

// Anybody can call it. The coins go to the payee.
METHOD(claim) {
    (void)LOAD(TERMS, terms);
    REQUIRE(aios_height() <= terms.deadline, "the deadline has passed");
    Task task;
    REQUIRE(aios_read_task(&terms.task, &task) && task.model, "the task has left no model yet");
    i64 score;
    REQUIRE(aios_read_metric(task.model, terms.metric, terms.metric_size, &score),
            "the model has no such metric");
    REQUIRE(score >= terms.least, "the score of the model is too low");
    for (u32 n = 0; n < terms.policy_count; n++) CALL(terms.policies[n], "allow_model", task.model);
    pay(&terms.payee);
}

METHOD(refund) {
    (void)LOAD(TERMS, terms);
    REQUIRE(aios_height() > terms.deadline, "the deadline has not passed yet");
    pay(&terms.sponsor);
}

METHOD(show) {
    (void)LOAD(TERMS, terms);
    // The result is the terms up to the deadline, and then the metric and the policies.
    u32 head = __builtin_offsetof(typeof(terms), metric_size) + sizeof(u32);
    u32 listed = terms.policy_count * sizeof(Address);
    u8 out[sizeof terms], *at = out + head;
    __builtin_memcpy(out, &terms, head);
    __builtin_memcpy(at, terms.metric, terms.metric_size);
    at += terms.metric_size;
    __builtin_memcpy(at, &terms.policy_count, sizeof(u32));
    __builtin_memcpy(at += sizeof(u32), terms.policies, listed);
    aios_output(out, at + listed - out);
}
