/*
 * A low-overhead load generator for Kafka Produce requests and NATS JetStream publishes on loopback.
 *
 *   random_requests kafka|nats PLAN_FILE IN_FLIGHT MILLISECONDS
 *
 * It keeps IN_FLIGHT requests in flight and picks each one at random from the plan. It prints the number of successful
 * responses and the number of failed responses that arrived within MILLISECONDS.
 *
 * The plan has two lists. Each list is a count followed by entries of the form (number, length, bytes), and all integers
 * are 32 bits in host byte order. The first list holds the connections: a port and the bytes to send after connecting.
 * The second list holds the requests: the index of a connection and the bytes to send on it.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define INPUT_BYTES 65536
#define DRAIN_MS_MAX 20000

typedef struct {
  int number, length;
  char *bytes;
} Entry;

typedef struct {
  int received, unsent;
  char input[INPUT_BYTES], *output;
} Connection;

typedef enum { NO_RESPONSE, SUCCEEDED, FAILED, PING } Outcome;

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

static Entry *read_list(FILE *plan, int *count) {
  require(fread(count, 4, 1, plan) == 1, "The plan is truncated");
  Entry *entries = calloc(*count, sizeof(Entry));
  for (Entry *entry = entries; entry < entries + *count; entry++) {
    require(fread(&entry->number, 4, 1, plan) + fread(&entry->length, 4, 1, plan) == 2, "The plan is truncated");
    entry->bytes = malloc(entry->length + 1);
    require(fread(entry->bytes, 1, entry->length, plan) == (size_t)entry->length, "The plan is truncated");
  }
  return entries;
}

static void send_all(int socket, const char *bytes, int length) {
  require(write(socket, bytes, length) == length, "Cannot send");
}

static int connect_to(const Entry *endpoint) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(endpoint->number)};
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  int descriptor = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  require(connect(descriptor, (struct sockaddr *)&address, sizeof address) == 0, "Cannot connect");
  setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  send_all(descriptor, endpoint->bytes, endpoint->length);
  return descriptor;
}

/* Both parsers return the size of the first message in `bytes`, or 0 if that message is incomplete. */
static int parse_kafka(const char *bytes, int length, Outcome *outcome) {
  const unsigned char *at = (const unsigned char *)bytes;
  if (length < 4) return 0;
  int size = 4 + (at[0] << 24 | at[1] << 16 | at[2] << 8 | at[3]);
  if (length < size) return 0;
  // The error code follows the size, correlation id, topic count, topic name, partition count and partition index.
  int error_at = 14 + (at[12] << 8 | at[13]) + 8;
  *outcome = at[error_at] == 0 && at[error_at + 1] == 0 ? SUCCEEDED : FAILED;
  return size;
}

static int parse_nats(const char *bytes, int length, Outcome *outcome) {
  const char *line_end = memchr(bytes, '\n', length);
  if (line_end == NULL) return 0;
  int line_size = line_end + 1 - bytes;
  *outcome = strncmp(bytes, "PING", 4) == 0 ? PING : NO_RESPONSE;
  if (strncmp(bytes, "MSG ", 4) != 0) return line_size;
  // The line ends with the size of the payload, which is followed by CRLF.
  int payload_size = atoi(memrchr(bytes, ' ', line_size));
  if (length < line_size + payload_size + 2) return 0;
  *outcome = memmem(line_end, payload_size, "error", 5) == NULL ? SUCCEEDED : FAILED;
  return line_size + payload_size + 2;
}

int main(int count, char **args) {
  require(count == 5, "Usage: random_requests kafka|nats PLAN_FILE IN_FLIGHT MILLISECONDS");
  int (*parse)(const char *, int, Outcome *) = strcmp(args[1], "nats") == 0 ? parse_nats : parse_kafka;
  FILE *plan = fopen(args[2], "rb");
  require(plan != NULL, "Cannot open the plan");
  int connection_count, request_count, in_flight_max = atoi(args[3]), request_size_max = 0;
  Entry *endpoints = read_list(plan, &connection_count), *requests = read_list(plan, &request_count);
  for (int index = 0; index < request_count; index++) {
    if (requests[index].length > request_size_max) request_size_max = requests[index].length;
  }
  Connection *connections = calloc(connection_count, sizeof(Connection));
  struct pollfd sockets[connection_count];
  for (int index = 0; index < connection_count; index++) {
    sockets[index] = (struct pollfd){.fd = connect_to(&endpoints[index]), .events = POLLIN};
    connections[index].output = malloc(in_flight_max * request_size_max);
  }
  // Give NATS time to propagate the reply subscriptions to the other nodes.
  usleep(50000);

  long succeeded = 0, failed = 0;
  int in_flight = 0;
  double end_ms = now_ms() + atof(args[4]);
  // After the deadline, wait for the remaining responses so that the next measurement starts on an idle machine.
  for (double now = now_ms(); now < end_ms || in_flight > 0; now = now_ms()) {
    require(now < end_ms + DRAIN_MS_MAX, "Timed out waiting for responses");
    for (; now < end_ms && in_flight < in_flight_max; in_flight++) {
      Entry *request = &requests[random() % request_count];
      Connection *connection = &connections[request->number];
      memcpy(connection->output + connection->unsent, request->bytes, request->length);
      connection->unsent += request->length;
    }
    for (int index = 0; index < connection_count; index++) {
      if (connections[index].unsent == 0) continue;
      send_all(sockets[index].fd, connections[index].output, connections[index].unsent);
      connections[index].unsent = 0;
    }
    poll(sockets, connection_count, 50);
    int is_counted = now_ms() < end_ms;
    for (int index = 0; index < connection_count; index++) {
      if (sockets[index].revents == 0) continue;
      Connection *connection = &connections[index];
      int length = read(sockets[index].fd, connection->input + connection->received, INPUT_BYTES - connection->received);
      require(length > 0, "The server closed a connection");
      connection->received += length;
      int parsed = 0, size;
      Outcome outcome;
      while ((size = parse(connection->input + parsed, connection->received - parsed, &outcome)) > 0) {
        parsed += size;
        if (outcome == PING) send_all(sockets[index].fd, "PONG\r\n", 6);
        if (outcome == SUCCEEDED || outcome == FAILED) in_flight--;
        if (outcome == SUCCEEDED) succeeded += is_counted;
        if (outcome == FAILED) failed += is_counted;
      }
      connection->received -= parsed;
      memmove(connection->input, connection->input + parsed, connection->received);
    }
  }
  printf("%ld %ld\n", succeeded, failed);
}
