/*
 * The first program of a container that is a Pod by itself: it waits until the Pod's network is connected, and becomes
 * the container's own program. start-gate.ts holds it compiled; .build/generators/machine-code.ts rebuilds it.
 *
 * No program, no library and no writable memory but the stack is its own.
 */
typedef long word;

enum { WRITE = 1, ACCESS = 21, NANOSLEEP = 35, SOCKET = 41, CONNECT = 42, EXECVE = 59, EXIT = 60, PRCTL = 157 };
enum { ENOENT = 2, EACCES = 13 };

/* Beside the code, which is all that is kept: `words` has the number of each error before what it means. */
extern char exec[], colon[], newline[], late[], words[];

static word call(word number, word first, word second, word third) {
  word result;
  __asm__ volatile("syscall"
                   : "=a"(result)
                   : "a"(number), "D"(first), "S"(second), "d"(third)
                   : "rcx", "r11", "memory");
  return result;
}

static void sleep_ms(word ms) {
  word time[2] = {ms / 1000, ms % 1000 * 1000000};
  call(NANOSLEEP, (word)time, 0, 0);
}

/* To the container's log. */
static void say(char *text) {
  word length = 0;
  while (text[length]) length++;
  call(WRITE, 2, (word)text, length);
}

static void fail(char *path, word wrong, word code) {
  char *text = words;
  while (*text && *text != wrong)
    while (*text++) {}
  say(exec);
  say(path);
  say(colon);
  say(text + 1);
  say(newline);
  call(EXIT, code, 0, 0);
}

/* The default route is the last thing that the Pod gets. To connect a datagram socket sends nothing. */
static void wait_for_network(void) {
  /* AF_INET, port 9 of 192.0.2.1, which is nobody's. */
  word address[2] = {0x010200c009000002, 0};
  word socket = call(SOCKET, 2, 02000002, 0);
  /* A millisecond apart for the first seconds, then 0.1 s: ten minutes in all. */
  for (int looks = 0; socket >= 0 && call(CONNECT, socket, (word)address, 16) < 0; looks++) {
    if (looks > 9000) {
      say(late);
      call(EXIT, 128, 0, 0);
    }
    sleep_ms(looks < 3000 ? 1 : 100);
  }
}

/*
 * As the engine's runtime does: what is not there, or is no program, has not been started. What cannot be run all the same,
 * as one for another processor or a script without its interpreter, has ended, and its log says why.
 */
static word run(char *path, char **command, char **environment) {
  word wrong = -call(ACCESS, (word)path, 1, 0);
  if (wrong) return wrong;
  wrong = -call(EXECVE, (word)path, (word)command, (word)environment);
  /* A directory. */
  if (wrong != EACCES) fail(path, wrong, 1);
  return wrong;
}

/* A name without a slash is looked for in the folders of PATH. Returns what is wrong. */
static word become(char **command, char **environment) {
  char *name = command[0], *path = 0, whole[4096];
  word length = 0, has_slash = 0;
  for (; name[length]; length++) has_slash |= name[length] == '/';
  if (has_slash) return run(name, command, environment);
  for (char **one = environment; *one && !path; one++)
    if ((*one)[0] == 'P' && (*one)[1] == 'A' && (*one)[2] == 'T' && (*one)[3] == 'H' && (*one)[4] == '=') path = *one + 5;
  while (path && *path && length) {
    word end = 0;
    for (; *path && *path != ':'; path++)
      if (end < 4094) whole[end++] = *path;
    if (*path) path++;
    if (!end) whole[end++] = '.';
    whole[end++] = '/';
    if (end + length >= 4096) continue;
    for (word i = 0; i <= length; i++) whole[end + i] = name[i];
    run(whole, command, environment);
  }
  return ENOENT;
}

/* Whoever started it reads what is wrong from the name of this process, and ends it; or else its log says so. */
static void tell(char *name, word wrong) {
  char title[16] = "start failed 00";
  title[13] += wrong / 10 % 10;
  title[14] += wrong % 10;
  call(PRCTL, 15, (word)title, 0);
  sleep_ms(10000);
  fail(name, wrong, 128);
}

__attribute__((used)) static void work(word *stack) {
  char **command = (char **)(stack + 2), **environment = (char **)(stack + 2 + stack[0]);
  if (stack[0] < 2) call(EXIT, 0, 0, 0);
  wait_for_network();
  tell(command[0], become(command, environment));
}

__asm__(".globl begin\n"
        "begin: mov %rsp, %rdi\n"
        "and $-16, %rsp\n"
        "call work\n"
        "exec: .asciz \"exec \"\n"
        "colon: .asciz \": \"\n"
        "newline: .asciz \"\\n\"\n"
        "late: .asciz \"the network of this container was not connected within ten minutes\\n\"\n"
        "words: .asciz \"\\2no such file or directory\", \"\\7argument list too long\", \"\\10exec format error\"\n"
        ".asciz \"\\15permission denied\", \"\\32text file busy\", \"\\0it cannot be run\"\n");
