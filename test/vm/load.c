/*
 * The program of the Pods in the virtual machine.
 * load ledger FILE: a tiny database. It verifies its file, then appends and syncs one numbered block for each byte that a client sends
 *   to port 7000, and answers with the number of blocks. Each request reads 32 MiB of its program, as the code of a real one.
 * load leak MS [LEAVE_MIB]: takes one MiB every MS milliseconds, without end. It does not pause while more than LEAVE_MIB are available.
 * load hold LEAVE_MIB: takes memory until the machine has that much available, prints how much, and keeps it.
 * load bomb: every process starts processes, without end.
 */
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char code[32 << 20] = {1};

static long *blockOf(long number) {
  static long block[512];
  for (int at = 0; at < 512; at++) block[at] = number * 512 + at + 1;
  return block;
}
static void stop(int signal) { _exit(0); }

static int ledger(char *path) {
  long count = 0, bad = 0, found[512];
  int file = open(path, O_RDWR | O_CREAT, 0644), server = socket(AF_INET, SOCK_STREAM, 0);
  while (read(file, found, 4096) == 4096) bad += memcmp(found, blockOf(count++), 4096) != 0;
  dprintf(1, "blocks=%ld bad=%ld\n", count, bad);
  signal(SIGTERM, stop), signal(SIGPIPE, SIG_IGN);
  struct sockaddr_in address = {AF_INET, htons(7000)};
  if (fsync(file) || bind(server, (void *)&address, sizeof address) || listen(server, 8)) return perror("start"), 1;
  for (int client; (client = accept(server, 0, 0)) >= 0; close(client))
    while (read(client, found, 1) == 1) {
      for (int at = 0; at < sizeof code; at += 4096) (void)((const volatile char *)code)[at];
      if (pwrite(file, blockOf(count), 4096, count * 4096) != 4096 || fdatasync(file)) return perror("write"), 1;
      dprintf(client, "%ld\n", ++count);
    }
  return 1;
}

static void takeMebibyte(void) {
  volatile char *memory = malloc(1 << 20);
  for (int at = 0; at < 1 << 20; at += 4096) memory[at] = 1;
}
static long availableMebibytes(void) {
  char text[256] = {0};
  int file = open("/proc/meminfo", O_RDONLY);
  if (read(file, text, sizeof text - 1) < 0) exit(1);
  close(file);
  return atol(strstr(text, "MemAvailable:") + 13) / 1024;
}
static int takeAllBut(int leave) {
  int taken = 0;
  for (; availableMebibytes() > leave; taken++) takeMebibyte();
  return taken;
}

int main(int count, char **words) {
  if (count == 3 && !strcmp(words[1], "ledger")) return ledger(words[2]);
  if (count == 3 && !strcmp(words[1], "hold")) return dprintf(1, "holds %d\n", takeAllBut(atoi(words[2]))), pause();
  if (count == 2 && !strcmp(words[1], "bomb"))
    for (;;)
      if (fork() < 0) sleep(1);
  if (count < 3 || strcmp(words[1], "leak")) return 2;
  if (count == 4) takeAllBut(atoi(words[3]));
  for (;; takeMebibyte())
    if (atoi(words[2]) > 0) usleep(1000 * atoi(words[2]));
}
