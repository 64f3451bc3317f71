/* A minimal replacement for libc: the entry point, the stack protector, and the memory functions that the compiler
 * calls. With SHIM_LIBC only main() remains. This file sets up the stack protector, so it is built without one. */
#include "main.h"
#include "sys_linux.h"

#ifdef SHIM_LIBC

extern char **environ;

int main(void)
{
    return run(environ);
}

#else

#include <elf.h>
#include <stdint.h>
#include <string.h>

uintptr_t __stack_chk_guard = 0x00000aff0d0affu; /* until start() sets a random value */
_Noreturn void __stack_chk_fail(void);
_Noreturn void shim_entry(uintptr_t *stack);

_Noreturn void __stack_chk_fail(void)
{
    __builtin_trap();
}

#if defined(__x86_64__)
__asm__(".text\n.globl _start\n_start:\n\txor %ebp, %ebp\n\tmov %rsp, %rdi\n\tand $-16, %rsp\n\tcall shim_entry\n\thlt\n");
#else
__asm__(".text\n.globl _start\n_start:\n\tmov x29, #0\n\tmov x30, #0\n\tmov x0, sp\n\tbl shim_entry\n\tbrk #1\n");
#endif

/* The kernel supplies 16 random bytes. The guard's lowest byte stays 0, so that a string copy cannot reproduce it. */
static void seed_stack_guard(const uintptr_t *auxiliary)
{
    for (; auxiliary[0] != AT_NULL; auxiliary += 2)
        if (auxiliary[0] == AT_RANDOM) {
            memcpy(&__stack_chk_guard, (const void *)auxiliary[1], sizeof __stack_chk_guard);
            __stack_chk_guard &= ~(uintptr_t)0xff;
        }
}

/* The executable is position-independent, for ASLR, and has no dynamic loader, so it applies its own relocations.
 * Both linker symbols are hidden, because their addresses would otherwise need relocation too. */
#if defined(__x86_64__)
#define RELATIVE R_X86_64_RELATIVE
#else
#define RELATIVE R_AARCH64_RELATIVE
#endif
extern const Elf64_Ehdr __ehdr_start __attribute__((visibility("hidden")));
extern const Elf64_Dyn _DYNAMIC[] __attribute__((visibility("hidden")));

static void relocate(void)
{
    const uintptr_t base = (uintptr_t)&__ehdr_start;
    const Elf64_Rela *entry = NULL;
    size_t size = 0;
    for (const Elf64_Dyn *one = _DYNAMIC; one->d_tag != DT_NULL; one++) {
        if (one->d_tag == DT_RELA)
            entry = (const Elf64_Rela *)(base + one->d_un.d_ptr);
        else if (one->d_tag == DT_RELASZ)
            size = one->d_un.d_val;
    }
    for (size_t count = size / sizeof *entry; count; count--, entry++)
        if (ELF64_R_TYPE(entry->r_info) == RELATIVE)
            *(uintptr_t *)(base + entry->r_offset) = base + (uintptr_t)entry->r_addend;
}

/* The initial stack layout: argc, argv..., NULL, environment..., NULL, auxiliary vector. */
_Noreturn void shim_entry(uintptr_t *stack)
{
    relocate();
    char **environment = (char **)(stack + 1 + stack[0] + 1);
    uintptr_t *after = (uintptr_t *)environment;
    while (*after)
        after++;
    seed_stack_guard(after + 1);
    sys_exit(run(environment));
}

void *memcpy(void *restrict to, const void *restrict from, size_t length)
{
    char *out = to;
    const char *in = from;
    while (length--)
        *out++ = *in++;
    return to;
}

void *memmove(void *to, const void *from, size_t length)
{
    char *out = to;
    const char *in = from;
    if (out <= in)
        return memcpy(to, from, length);
    while (length--)
        out[length] = in[length];
    return to;
}

void *memset(void *to, int byte, size_t length)
{
    char *out = to;
    while (length--)
        *out++ = (char)byte;
    return to;
}

int memcmp(const void *left, const void *right, size_t length)
{
    const unsigned char *a = left, *b = right;
    for (; length--; a++, b++)
        if (*a != *b)
            return *a - *b;
    return 0;
}

size_t strlen(const char *string)
{
    size_t length = 0;
    while (string[length])
        length++;
    return length;
}

int strcmp(const char *left, const char *right)
{
    while (*left && *left == *right) {
        left++;
        right++;
    }
    return (unsigned char)*left - (unsigned char)*right;
}

int strncmp(const char *left, const char *right, size_t length)
{
    for (; length--; left++, right++)
        if (*left != *right || !*left)
            return (unsigned char)*left - (unsigned char)*right;
    return 0;
}

char *strchr(const char *string, int wanted)
{
    for (; *string; string++)
        if (*string == (char)wanted)
            return (char *)(uintptr_t)string;
    return NULL;
}

#endif
