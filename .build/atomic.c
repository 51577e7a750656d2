/*
 * What Node takes from libatomic.so.1, for machines that lack this library (Debian has it in libatomic1, which comes with
 * gcc and not by itself). .build/atomic.b64 holds it compiled for x86-64, .build/atomic-arm64.b64 for arm64.
 * .build/generators/machine-code.ts rebuilds both.
 */
typedef unsigned long size;

#ifdef __aarch64__
#define PAUSE() __asm__ volatile("yield")
#else
#define PAUSE() __builtin_ia32_pause()
#endif

static void copy(char *to, const char *from, size bytes) {
  while (bytes--) *to++ = *from++;
}

/* For sizes that no instruction has. Nothing else looks at such an object, but by this function. */
static char lock;

static _Bool exchange_locked(size bytes, char *object, char *expected, const char *desired) {
  while (__atomic_test_and_set(&lock, __ATOMIC_ACQUIRE)) PAUSE();
  size same = 0;
  while (same < bytes && object[same] == expected[same]) same++;
  if (same == bytes) copy(object, desired, bytes);
  else copy(expected, object, bytes);
  __atomic_clear(&lock, __ATOMIC_RELEASE);
  return same == bytes;
}

#ifdef __aarch64__
static _Bool exchange_16(unsigned long *object, unsigned long *expected, const unsigned long *desired) {
  unsigned long low, high;
  const unsigned long want_low = expected[0], want_high = expected[1], new_low = desired[0], new_high = desired[1];
  unsigned int failed;
  _Bool same;
  do {
    __asm__ volatile("ldaxp %0, %1, %2" : "=&r"(low), "=&r"(high) : "Q"(*(__int128 *)object) : "memory");
    same = low == want_low && high == want_high;
    /* What was read is one value only when a write of the pair succeeds, so a different one is written back. */
    __asm__ volatile("stlxp %w0, %2, %3, %1"
                     : "=&r"(failed), "=Q"(*(__int128 *)object)
                     : "r"(same ? new_low : low), "r"(same ? new_high : high)
                     : "memory");
  } while (failed);
  if (!same) expected[0] = low, expected[1] = high;
  return same;
}
#else
static _Bool exchange_16(unsigned long *object, unsigned long *expected, const unsigned long *desired) {
  _Bool done;
  __asm__ volatile("lock cmpxchg16b %1"
                   : "=@ccz"(done), "+m"(*(__int128 *)object), "+a"(expected[0]), "+d"(expected[1])
                   : "b"(desired[0]), "c"(desired[1])
                   : "memory");
  return done;
}
#endif

#define EXCHANGE(type) \
  __atomic_compare_exchange_n((type *)object, (type *)expected, *(type *)desired, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)

_Bool __atomic_compare_exchange(size bytes, void *object, void *expected, void *desired, int success, int failure) {
  (void)success, (void)failure;
  if (bytes == 1) return EXCHANGE(unsigned char);
  if ((size)object % bytes == 0) {
    if (bytes == 2) return EXCHANGE(unsigned short);
    if (bytes == 4) return EXCHANGE(unsigned int);
    if (bytes == 8) return EXCHANGE(unsigned long);
    if (bytes == 16) return exchange_16(object, expected, desired);
  }
  return exchange_locked(bytes, object, expected, desired);
}
