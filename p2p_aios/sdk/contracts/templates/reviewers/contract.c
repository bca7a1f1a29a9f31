// A policy: it allows a model only if enough of some named people have approved it.
#include "aios.h"

// Keys of different kinds differ in their size. A reviewer's address has their bit, and a model's
// number has the bits of all who approve it.
static const u8 QUORUM = 0;

METHOD(init) {
    u32 quorum = arg_u32();
    u32 count = arg_u32();
    REQUIRE(count <= 64, "at most 64 reviewers");
    REQUIRE(quorum && quorum <= count, "the quorum must be between 1 and the number of reviewers");
    STORE(QUORUM, quorum);
    for (u32 n = 0; n < count; n++) {
        Address reviewer = arg_address();
        u64 bit = 1ULL << n;
        REQUIRE(!LOAD(reviewer, bit), "a reviewer is named twice");
        STORE(reviewer, bit);
    }
}

static u64 approvers(u64 model) {
    u64 bits = 0;
    (void)LOAD(model, bits);
    return bits;
}

static void review(bool approves) {
    PACKED { u64 model; Address reviewer; bool approves; } event = {arg_u64(), caller(), approves};
    u64 number = event.model, bit;
    REQUIRE(LOAD(event.reviewer, bit), "the caller is no reviewer");
    Model model;
    REQUIRE(aios_read_model(number, &model), "there is no such model");
    u64 bits = approves ? approvers(number) | bit : approvers(number) & ~bit;
    STORE(number, bits);
    EMIT("Review", event);
}

METHOD(approve) { review(true); }

METHOD(withdraw) { review(false); }

typedef PACKED { u32 approvals, quorum; } Standing;

static Standing standing_of(u64 model) {
    u32 quorum;
    (void)LOAD(QUORUM, quorum);
    return (Standing){__builtin_popcountll(approvers(model)), quorum};
}

METHOD(standing) {
    Standing found = standing_of(arg_u64());
    OUTPUT(found);
}

METHOD(allow_model) {
    Standing found = standing_of(arg_u64());
    REQUIRE(found.approvals >= found.quorum, "too few reviewers have approved the model");
}
