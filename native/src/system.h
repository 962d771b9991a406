/* What the programs need in place of a C library: system calls and an entry point, for amd64 and arm64. */
#include <sys/syscall.h>

/* Each program defines this. The stack holds the number of arguments, the arguments, 0, the environment and 0. */
__attribute__((used)) static void begin(long *stack);

/* call(NUMBER, ...) makes a system call with up to five arguments. A negative result is the negated error number. */
#define call(...) PADDED_CALL(__VA_ARGS__, 0, 0, 0, 0, 0, 0)
#define PADDED_CALL(number, a, b, c, d, e, ...) system_call(number, a, b, c, d, e)

#if defined(__x86_64__)
static long system_call(long number, long a, long b, long c, long d, long e) {
  long result;
  register long r10 __asm__("r10") = d;
  register long r8 __asm__("r8") = e;
  __asm__ volatile("syscall"
                   : "=a"(result)
                   : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8)
                   : "rcx", "r11", "memory");
  return result;
}

/* mmap(2) without a file. It is the only call with six arguments. */
static inline long map_memory(long size, long protection, long flags) {
  long result;
  register long r10 __asm__("r10") = flags;
  register long r8 __asm__("r8") = -1;
  register long r9 __asm__("r9") = 0;
  __asm__ volatile("syscall"
                   : "=a"(result)
                   : "a"(SYS_mmap), "D"(0), "S"(size), "d"(protection), "r"(r10), "r"(r8), "r"(r9)
                   : "rcx", "r11", "memory");
  return result;
}

__asm__(".globl _start\n_start: xor %ebp, %ebp\n mov %rsp, %rdi\n and $-16, %rsp\n call begin\n");
#elif defined(__aarch64__)
static long system_call(long number, long a, long b, long c, long d, long e) {
  register long x8 __asm__("x8") = number;
  register long x0 __asm__("x0") = a;
  register long x1 __asm__("x1") = b;
  register long x2 __asm__("x2") = c;
  register long x3 __asm__("x3") = d;
  register long x4 __asm__("x4") = e;
  __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4) : "memory");
  return x0;
}

static inline long map_memory(long size, long protection, long flags) {
  register long x8 __asm__("x8") = SYS_mmap;
  register long x0 __asm__("x0") = 0;
  register long x1 __asm__("x1") = size;
  register long x2 __asm__("x2") = protection;
  register long x3 __asm__("x3") = flags;
  register long x4 __asm__("x4") = -1;
  register long x5 __asm__("x5") = 0;
  __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4), "r"(x5) : "memory");
  return x0;
}

__asm__(".globl _start\n_start: mov x29, #0\n mov x30, #0\n mov x0, sp\n b begin\n");
#endif

static inline long length_of(const char *text) {
  long length = 0;
  while (text[length]) length++;
  return length;
}
