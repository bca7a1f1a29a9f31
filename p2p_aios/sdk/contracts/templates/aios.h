// Version 1 of the host interface of AIOS, and a few helpers. The page "Host interface" of the
// manual describes each function and its gas. There is no C library.
#pragma once

typedef unsigned char u8;
typedef unsigned int u32;
typedef unsigned long long u64;
typedef unsigned __int128 u128;
typedef int i32;
typedef long long i64;
typedef struct { u8 bytes[20]; } Address;
typedef struct { u8 bytes[32]; } Hash;
typedef struct { const u8 *bytes; u32 size; } Slice;

// What a contract can read of the chain.

typedef struct {
    u64 is_finished, model, parent, budget, rounds, purpose, dataset_count;
    Address submitter;
    u32 padding;
    Hash datasets[16];
} Task;

typedef struct {
    u64 epsilon, delta;  // in units of 10^-9 and 10^-18; both are NO_GUARANTEE if the task has none
    u64 groups, threshold, colluders;  // all zero if its updates are not masked
} Privacy;
#define NO_GUARANTEE (~0ULL)

typedef struct {
    u64 height, parent, test_rows;
    Address owner;
    u32 padding;
    Hash task;  // all zero if the model was imported
} Model;

typedef struct { u64 value, high; } Figure;  // in millionths; `high` is the upper bound
enum { AUDIT_NONE, AUDIT_OPEN, AUDIT_PASSED, AUDIT_REFUSED, AUDIT_UNFIT, AUDIT_EXPIRED };
typedef struct {
    u64 status, rows;
    Figure f_per_row, parity_gap, odds_gap, error_gap;
} Fairness;

typedef struct {
    u64 terms;  // bit n is set for term n of the Data Use Ontology
    u64 height, uses, is_replaced;
    Address owner;
    u32 padding;
    Hash metadata;
} Dataset;

typedef struct { u64 influence, pash; } Score;

// The host.

#define HOST(name) __attribute__((import_module("aios_v1"), import_name(#name))) aios_##name
u32 HOST(input)(void *buffer, u32 capacity);
void HOST(output)(const void *data, u32 size);
[[noreturn]] void HOST(fail)(const char *text, u32 size);
void HOST(caller)(Address *caller);
void HOST(address)(Address *own);
u64 HOST(value)(void);
u64 HOST(height)(void);
i32 HOST(storage_read)(const void *key, u32 key_size, void *buffer, u32 capacity);
void HOST(storage_write)(const void *key, u32 key_size, const void *data, u32 size);
u64 HOST(balance)(const Address *account);
void HOST(transfer)(const Address *recipient, u64 amount);
void HOST(emit)(const char *name, u32 name_size, const void *data, u32 size);
u32 HOST(call)(const Address *contract, const char *method, u32 method_size, const void *data,
               u32 size, u64 value, void *buffer, u32 capacity);
void HOST(sha256)(const void *data, u32 size, Hash *hash);
i32 HOST(verify)(const u8 key[33], const Hash *digest, const u8 signature[64], Address *signer);
i32 HOST(read_task)(const Hash *id, Task *task);
i32 HOST(read_privacy)(const Hash *task, Privacy *privacy);
i32 HOST(read_model)(u64 number, Model *model);
i32 HOST(read_metric)(u64 model, const void *name, u32 name_size, i64 *millionths);
i32 HOST(read_fairness)(u64 model, u64 standard, Fairness *fairness);
i32 HOST(read_dataset)(const Hash *id, Dataset *dataset);
void HOST(read_score)(const Address *account, Score *score);

// Helpers. Their keys, values and data are variables, whose types say how many bytes they have.

// Defines a method. It also needs a line in contract.abi.
#define METHOD(name) __attribute__((export_name(#name))) void name(void)
// A struct without gaps. Use it for keys, events, results and the arguments of calls.
#define PACKED struct __attribute__((packed))
#define TEXT(literal) "" literal, sizeof(literal) - 1
// Ends the transaction, and undoes all of it, unless the condition holds.
#define REQUIRE(condition, why) ((condition) ? (void)0 : aios_fail(TEXT(why)))
// Address and size of a variable. A pointer or a Slice would mean its own bytes, so it is refused.
#define BYTES(variable) &(variable), sizeof(variable) + 0 * sizeof(struct { char unused; \
    static_assert(!_Generic((variable), Slice: 1, default: 0) && \
        (__builtin_classify_type(variable) != 5 || \
         !__builtin_types_compatible_p(typeof(variable), typeof(((void)0, variable)))), \
        "a pointer or Slice: write *pointer, use hash_of(slice) as key, or call the host"); })
// Whether something is stored. If not, the value stays as it is.
#define LOAD(key, value) (aios_storage_read(BYTES(key), BYTES(value)) >= 0)
#define STORE(key, value) aios_storage_write(BYTES(key), BYTES(value))
#define ERASE(key) aios_storage_write(BYTES(key), 0, 0)
#define EMIT(name, data) aios_emit(TEXT(name), BYTES(data))
// Sets the result of the method. The method goes on, and its last OUTPUT counts.
#define OUTPUT(value) aios_output(BYTES(value))
// Calls another contract without coins, and ignores its result.
#define CALL(contract, method, data) aios_call(&(contract), TEXT(method), BYTES(data), 0, 0, 0)
#define SAME(a, b) (sizeof(a) == sizeof(b) && !__builtin_memcmp(&(a), BYTES(b)))

static inline Hash hash_of(Slice slice) {
    Hash hash;
    aios_sha256(slice.bytes, slice.size, &hash);
    return hash;
}

static inline Address caller(void) {
    Address address;
    aios_caller(&address);
    return address;
}

// The arguments. Read them in the order of contract.abi, each in a statement of its own.

__attribute__((weak)) struct { u32 is_read, size, at; u8 bytes[4096]; } aios_arguments;

static inline const void *arg_raw(u32 size) {
    auto all = &aios_arguments;
    if (!all->is_read) all->size = aios_input(all->bytes, sizeof all->bytes), all->is_read = true;
    REQUIRE(size <= all->size - all->at, "the arguments are too short");
    all->at += size;
    return all->bytes + all->at - size;
}

#define ARG(type) (((const PACKED { type value; } *)arg_raw(sizeof(type)))->value)
static inline bool arg_bool(void) { return ARG(u8); }
static inline u32 arg_u32(void) { return ARG(u32); }  // also the count before a list
static inline u64 arg_u64(void) { return ARG(u64); }  // also an `amount`
static inline i64 arg_i64(void) { return ARG(i64); }  // also `millionths`
static inline Address arg_address(void) { return ARG(Address); }
static inline Hash arg_hash(void) { return ARG(Hash); }
static inline Slice arg_bytes(void) {  // also a `text`
    u32 size = arg_u32();
    return (Slice){arg_raw(size), size};
}
