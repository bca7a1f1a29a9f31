// Functions that the compiler calls by itself. Each build gets them, and keeps those that it uses.
typedef unsigned char u8;
typedef unsigned long size_t;
typedef unsigned long long u64;
typedef unsigned __int128 u128;

#define RUNTIME __attribute__((weak))

RUNTIME int memcmp(const void *a, const void *b, size_t size) {
    for (const u8 *left = a, *right = b; size--; left++, right++)
        if (*left != *right) return *left - *right;
    return 0;
}

// Checks for an overflow of 64 bits are compiled to this, too.
RUNTIME u128 __multi3(u128 a, u128 b) {
    u64 a0 = (unsigned)a, a1 = (u64)a >> 32, b0 = (unsigned)b, b1 = (u64)b >> 32;
    // Without `volatile`, the compiler recognizes the product, and calls this function for it.
    volatile u64 inner = a1 * b0 + (a0 * b0 >> 32);
    u64 outer = a0 * b1 + (unsigned)inner;
    u64 high = a1 * b1 + (inner >> 32) + (outer >> 32);
    high += (u64)(a >> 64) * (u64)b + (u64)a * (u64)(b >> 64);
    return (u128)high << 64 | (u64)a * (u64)b;
}

static u128 divide(u128 a, u128 b, u128 *rest) {
    if (!b) __builtin_trap();
    *rest = 0;
    for (int bit = 0; bit < 128; bit++) {
        bool is_over = *rest >> 127;
        *rest = *rest << 1 | a >> 127;
        a <<= 1;
        if (is_over || *rest >= b) *rest -= b, a |= 1;
    }
    return a;
}

RUNTIME u128 __udivti3(u128 a, u128 b) {
    u128 rest;
    return divide(a, b, &rest);
}

RUNTIME u128 __umodti3(u128 a, u128 b) {
    u128 rest;
    divide(a, b, &rest);
    return rest;
}
