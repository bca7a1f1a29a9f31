// A token with a fixed supply. Whoever deploys it gets all of it.
#include "aios.h"

// Keys of different kinds differ in their size, so they never meet. A balance has the owner as key.
static const u8 SUPPLY = 0;
typedef PACKED { Address owner, spender; } Allowance;

static u64 load(const void *key, u32 size) {
    u64 count = 0;
    aios_storage_read(key, size, &count, sizeof count);
    return count;
}

static void move(const Address *from, const Address *to, u64 count) {
    u64 balance = load(from, sizeof *from);
    REQUIRE(count <= balance, "not enough tokens");
    balance -= count;
    STORE(*from, balance);
    // Read only now, because both can be the same account. No balance exceeds the supply.
    balance = load(to, sizeof *to) + count;
    STORE(*to, balance);
    PACKED { Address from, to; u64 count; } event = {*from, *to, count};
    EMIT("Transfer", event);
}

METHOD(init) {
    u64 supply = arg_u64();
    Address owner = caller();
    STORE(SUPPLY, supply);
    STORE(owner, supply);
}

METHOD(supply) {
    u64 count = load(&SUPPLY, sizeof SUPPLY);
    OUTPUT(count);
}

METHOD(balance_of) {
    Address owner = arg_address();
    u64 count = load(&owner, sizeof owner);
    OUTPUT(count);
}

METHOD(transfer) {
    Address from = caller();
    Address to = arg_address();
    move(&from, &to, arg_u64());
}

METHOD(approve) {
    PACKED { Allowance key; u64 count; } event = {.key.owner = caller()};
    event.key.spender = arg_address();
    event.count = arg_u64();
    STORE(event.key, event.count);
    EMIT("Approval", event);
}

METHOD(transfer_from) {
    Allowance key = {arg_address(), caller()};
    Address to = arg_address();
    u64 count = arg_u64();
    u64 allowed = load(&key, sizeof key);
    REQUIRE(count <= allowed, "the owner has not allowed so much");
    allowed -= count;
    STORE(key, allowed);
    move(&key.owner, &to, count);
}
