/*
 * A protocol-independent load generator for loopback that has almost no overhead beyond its system calls.
 *
 *   repeat_request PORT CONNECTIONS IN_FLIGHT MILLISECONDS REQUEST_HEX MARK_HEX
 *
 * Each connection keeps IN_FLIGHT copies of the request in flight. MARK is a sequence of at most 8 bytes that occurs
 * exactly once in a successful response and never in an error response. Prints the number of responses and the elapsed
 * milliseconds.
 *
 * If the request contains twenty # characters, they are replaced with a number that is different in every request.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static void require(int condition, const char *message) {
  if (condition) return;
  fprintf(stderr, "%s\n", message);
  exit(1);
}

static double now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static void make_unique(unsigned char *requests, int size, int count, long number_at) {
  static unsigned long next = 0;
  char digits[32];
  for (int at = 0; at < count && number_at >= 0; at++) {
    snprintf(digits, sizeof digits, "%08d%012lu", getpid(), next++);
    memcpy(requests + at * size + number_at, digits, 20);
  }
}

int main(int count, char **args) {
  require(count == 7, "Usage: repeat_request PORT CONNECTIONS IN_FLIGHT MILLISECONDS REQUEST_HEX MARK_HEX");
  int connections = atoi(args[2]), in_flight = atoi(args[3]), size = strlen(args[5]) / 2, on = 1;
  uint64_t mark = strtoull(args[6], NULL, 16), mask = UINT64_MAX >> (64 - 4 * strlen(args[6]));
  uint64_t last_bytes[connections];
  unsigned char requests[size * in_flight], received[65536];
  for (int at = 0; at < size * in_flight; at++) sscanf(args[5] + 2 * (at % size), "%2hhx", &requests[at]);
  unsigned char *placeholder = memmem(requests, size, "####################", 20);
  long number_at = placeholder == NULL ? -1 : placeholder - requests;

  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(args[1]))};
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  struct pollfd sockets[connections];
  double start_ms = now_ms(), end_ms = start_ms + atoi(args[4]);
  for (int at = 0; at < connections; at++) {
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    require(connect(fd, (struct sockaddr *)&address, sizeof address) == 0, "Cannot connect to the server");
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    make_unique(requests, size, in_flight, number_at);
    require(write(fd, requests, size * in_flight) == size * in_flight, "A write failed");
    sockets[at] = (struct pollfd){.fd = fd, .events = POLLIN};
    last_bytes[at] = 0;
  }

  long sent = connections * in_flight, completed = 0;
  while (completed < sent) {
    require(poll(sockets, connections, 60000) > 0, "Some requests received no successful response within 60 s");
    int is_running = now_ms() < end_ms;
    for (int at = 0; at < connections; at++) {
      if (sockets[at].revents == 0) continue;
      int bytes = read(sockets[at].fd, received, sizeof received), responses = 0;
      require(bytes > 0, "The server closed the connection");
      for (int index = 0; index < bytes; index++) {
        last_bytes[at] = last_bytes[at] << 8 | received[index];
        responses += (last_bytes[at] & mask) == mark;
      }
      require(responses <= in_flight, "MARK occurs more than once in a response");
      completed += responses;
      if (!is_running || responses == 0) continue;
      make_unique(requests, size, responses, number_at);
      require(write(sockets[at].fd, requests, size * responses) == size * responses, "A write failed");
      sent += responses;
    }
  }
  printf("%ld %f\n", completed, now_ms() - start_ms);
}
