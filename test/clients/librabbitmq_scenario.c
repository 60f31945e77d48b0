/* Speaks to a broker with librabbitmq, the common client for C, as an application would, and ends with 1 at the first answer that is
 * not the expected one.
 *
 *     cc -o librabbitmq_scenario librabbitmq_scenario.c -lrabbitmq
 *     ./librabbitmq_scenario amqp://guest:guest@127.0.0.1:5672/ [SCENARIO]...
 *
 * Each scenario has a connection and queues of its own, all gone at the end. RabbitMQ passes all of them. Those named run, or all but
 * "blocked", which needs a broker that is short of memory or disk. */

#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static struct timeval patience = {10, 0};
static struct amqp_connection_info server;
static const char *playing;

#define EXPECT(condition)                                                                       \
  do {                                                                                          \
    if (!(condition)) {                                                                         \
      printf("%s: FAILED\n%s:%d: expected: %s\n", playing, __FILE__, __LINE__, #condition);     \
      exit(1);                                                                                  \
    }                                                                                           \
  } while (0)

/* OK checks that the last synchronous call of a connection went well. */
#define OK(connection) EXPECT(amqp_get_rpc_reply(connection).reply_type == AMQP_RESPONSE_NORMAL)

static amqp_bytes_t bytes(const char *text) { return amqp_cstring_bytes(text); }

static bool same(amqp_bytes_t a, amqp_bytes_t b) { return a.len == b.len && memcmp(a.bytes, b.bytes, a.len) == 0; }

/* dial logs in with the client property capabilities of the client's users who want connection.blocked and basic.cancel. */
static amqp_connection_state_t dial(int heartbeat) {
  static const char *const names[] = {"connection.blocked", "consumer_cancel_notify", "basic.nack", "publisher_confirms"};
  amqp_table_entry_t capabilities[4];
  for (int i = 0; i < 4; i++) {
    capabilities[i].key = bytes(names[i]);
    capabilities[i].value.kind = AMQP_FIELD_KIND_BOOLEAN;
    capabilities[i].value.value.boolean = 1;
  }
  amqp_table_entry_t property = {.key = bytes("capabilities"), .value = {.kind = AMQP_FIELD_KIND_TABLE}};
  property.value.value.table = (amqp_table_t){4, capabilities};
  amqp_table_t properties = {1, &property};
  amqp_connection_state_t c = amqp_new_connection();
  EXPECT(amqp_socket_open(amqp_tcp_socket_new(c), server.host, server.port) == AMQP_STATUS_OK);
  EXPECT(amqp_login_with_properties(c, "/", 0, AMQP_DEFAULT_FRAME_SIZE, heartbeat, &properties, AMQP_SASL_METHOD_PLAIN, server.user,
                                    server.password)
             .reply_type == AMQP_RESPONSE_NORMAL);
  amqp_channel_open(c, 1);
  OK(c);
  return c;
}

/* declare returns a queue name that the caller frees with amqp_bytes_free. */
static amqp_bytes_t declare(amqp_connection_state_t c, const char *name, amqp_table_t arguments) {
  amqp_queue_declare_ok_t *ok = amqp_queue_declare(c, 1, bytes(name), 0, *name != 0, *name == 0, 0, arguments);
  OK(c);
  return amqp_bytes_malloc_dup(ok->queue);
}

static uint32_t count(amqp_connection_state_t c, amqp_bytes_t queue) {
  amqp_queue_declare_ok_t *ok = amqp_queue_declare(c, 1, queue, 1, 0, 0, 0, amqp_empty_table);
  OK(c);
  return ok->message_count;
}

static void publish(amqp_connection_state_t c, const char *exchange, amqp_bytes_t key, const char *body) {
  amqp_basic_properties_t properties = {._flags = AMQP_BASIC_DELIVERY_MODE_FLAG, .delivery_mode = AMQP_DELIVERY_PERSISTENT};
  EXPECT(amqp_basic_publish(c, 1, bytes(exchange), key, 1, 0, &properties, bytes(body)) == AMQP_STATUS_OK);
}

/* get takes a message that must be there; the caller frees it with amqp_destroy_message. */
static uint64_t get(amqp_connection_state_t c, amqp_bytes_t queue, bool no_ack, bool redelivered, amqp_message_t *message) {
  amqp_rpc_reply_t reply = amqp_basic_get(c, 1, queue, no_ack);
  EXPECT(reply.reply_type == AMQP_RESPONSE_NORMAL && reply.reply.id == AMQP_BASIC_GET_OK_METHOD);
  amqp_basic_get_ok_t *ok = reply.reply.decoded;
  EXPECT(ok->redelivered == redelivered);
  uint64_t tag = ok->delivery_tag;
  EXPECT(amqp_read_message(c, 1, message, 0).reply_type == AMQP_RESPONSE_NORMAL);
  return tag;
}

static uint64_t get_text(amqp_connection_state_t c, amqp_bytes_t queue, bool no_ack, bool redelivered, const char *want) {
  amqp_message_t message;
  uint64_t tag = get(c, queue, no_ack, redelivered, &message);
  EXPECT(same(message.body, bytes(want)));
  amqp_destroy_message(&message);
  return tag;
}

/* method waits for the next frame, which must be this method. */
static void *method(amqp_connection_state_t c, amqp_method_number_t id) {
  amqp_frame_t frame;
  EXPECT(amqp_simple_wait_frame_noblock(c, &frame, &patience) == AMQP_STATUS_OK);
  EXPECT(frame.frame_type == AMQP_FRAME_METHOD && frame.payload.method.id == id);
  return frame.payload.method.decoded;
}

/* confirmed waits until all up to the tag are acknowledged. */
static void confirmed(amqp_connection_state_t c, uint64_t tag) {
  for (amqp_basic_ack_t *ack;;) {
    ack = method(c, AMQP_BASIC_ACK_METHOD);
    if (ack->delivery_tag == tag) return;
  }
}

static void play_declare(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "c.declare", amqp_empty_table), own = declare(c, "", amqp_empty_table);
  EXPECT(memcmp(own.bytes, "amq.gen-", 8) == 0);
  amqp_exchange_declare(c, 1, bytes("c.topic"), bytes("topic"), 0, 1, 0, 0, amqp_empty_table);
  OK(c);
  amqp_queue_bind(c, 1, queue, bytes("c.topic"), bytes("orders.#"), amqp_empty_table);
  OK(c);
  publish(c, "c.topic", bytes("orders.new"), "routed");
  get_text(c, queue, true, false, "routed");
  EXPECT(amqp_basic_get(c, 1, queue, 1).reply.id == AMQP_BASIC_GET_EMPTY_METHOD);
  amqp_queue_unbind(c, 1, queue, bytes("c.topic"), bytes("orders.#"), amqp_empty_table);
  OK(c);
  amqp_exchange_delete(c, 1, bytes("c.topic"), 1);
  OK(c);
  amqp_queue_delete(c, 1, queue, 0, 0);
  OK(c);
  amqp_bytes_free(queue);
  amqp_bytes_free(own);
}

static void play_properties(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "", amqp_empty_table);
  amqp_field_value_t items[] = {{.kind = AMQP_FIELD_KIND_I32, .value.i32 = -1}, {.kind = AMQP_FIELD_KIND_UTF8, .value.bytes = bytes("two")}};
  amqp_table_entry_t inner = {bytes("deep"), {.kind = AMQP_FIELD_KIND_TIMESTAMP, .value.u64 = 1700000000}};
  amqp_table_entry_t headers[] = {
      {bytes("array"), {.kind = AMQP_FIELD_KIND_ARRAY, .value.array = {2, items}}},
      {bytes("boolean"), {.kind = AMQP_FIELD_KIND_BOOLEAN, .value.boolean = 1}},
      {bytes("bytes"), {.kind = AMQP_FIELD_KIND_BYTES, .value.bytes = {3, "\0\xff\xce"}}},
      {bytes("decimal"), {.kind = AMQP_FIELD_KIND_DECIMAL, .value.decimal = {3, 1234567}}},
      {bytes("f32"), {.kind = AMQP_FIELD_KIND_F32, .value.f32 = 1.5}},
      {bytes("f64"), {.kind = AMQP_FIELD_KIND_F64, .value.f64 = 0.1}},
      {bytes("i16"), {.kind = AMQP_FIELD_KIND_I16, .value.i16 = -300}},
      {bytes("i64"), {.kind = AMQP_FIELD_KIND_I64, .value.i64 = INT64_MIN}},
      {bytes("i8"), {.kind = AMQP_FIELD_KIND_I8, .value.i8 = -5}},
      {bytes("table"), {.kind = AMQP_FIELD_KIND_TABLE, .value.table = {1, &inner}}},
      {bytes("text"), {.kind = AMQP_FIELD_KIND_UTF8, .value.bytes = bytes("Grüße, 世界")}},
      {bytes("u16"), {.kind = AMQP_FIELD_KIND_U16, .value.u16 = 65535}},
      {bytes("u32"), {.kind = AMQP_FIELD_KIND_U32, .value.u32 = 4294967295}},
      {bytes("u8"), {.kind = AMQP_FIELD_KIND_U8, .value.u8 = 255}},
      {bytes("void"), {.kind = AMQP_FIELD_KIND_VOID}},
  };
  amqp_basic_properties_t sent = {
      ._flags = AMQP_BASIC_CONTENT_TYPE_FLAG | AMQP_BASIC_CONTENT_ENCODING_FLAG | AMQP_BASIC_HEADERS_FLAG | AMQP_BASIC_DELIVERY_MODE_FLAG |
                AMQP_BASIC_PRIORITY_FLAG | AMQP_BASIC_CORRELATION_ID_FLAG | AMQP_BASIC_REPLY_TO_FLAG | AMQP_BASIC_EXPIRATION_FLAG |
                AMQP_BASIC_MESSAGE_ID_FLAG | AMQP_BASIC_TIMESTAMP_FLAG | AMQP_BASIC_TYPE_FLAG | AMQP_BASIC_USER_ID_FLAG |
                AMQP_BASIC_APP_ID_FLAG | AMQP_BASIC_CLUSTER_ID_FLAG,
      .content_type = bytes("text/plain"),
      .content_encoding = bytes("utf-8"),
      .headers = {sizeof headers / sizeof *headers, headers},
      .delivery_mode = 2,
      .priority = 7,
      .correlation_id = bytes("c"),
      .reply_to = bytes("r"),
      .expiration = bytes("60000"),
      .message_id = bytes("m"),
      .timestamp = 1700000000,
      .type = bytes("t"),
      .user_id = bytes(server.user),
      .app_id = bytes("a"),
      .cluster_id = bytes("x"),
  };
  EXPECT(amqp_basic_publish(c, 1, amqp_empty_bytes, queue, 0, 0, &sent, bytes("Grüße")) == AMQP_STATUS_OK);
  amqp_message_t message;
  get(c, queue, true, false, &message);
  EXPECT(same(message.body, bytes("Grüße")));
  amqp_basic_properties_t *got = &message.properties;
  EXPECT(got->_flags == sent._flags && got->delivery_mode == 2 && got->priority == 7 && got->timestamp == sent.timestamp);
  EXPECT(same(got->content_type, sent.content_type) && same(got->content_encoding, sent.content_encoding));
  EXPECT(same(got->correlation_id, sent.correlation_id) && same(got->reply_to, sent.reply_to) && same(got->expiration, sent.expiration));
  EXPECT(same(got->message_id, sent.message_id) && same(got->type, sent.type) && same(got->user_id, sent.user_id));
  EXPECT(same(got->app_id, sent.app_id) && same(got->cluster_id, sent.cluster_id));
  char want[1024], have[1024]; /* the headers come back byte for byte */
  size_t want_length = 0, have_length = 0;
  EXPECT(amqp_encode_table((amqp_bytes_t){sizeof want, want}, &sent.headers, &want_length) == AMQP_STATUS_OK);
  EXPECT(amqp_encode_table((amqp_bytes_t){sizeof have, have}, &got->headers, &have_length) == AMQP_STATUS_OK);
  EXPECT(same((amqp_bytes_t){want_length, want}, (amqp_bytes_t){have_length, have}));
  amqp_destroy_message(&message);
  amqp_bytes_free(queue);
}

static void play_confirm(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "c.confirm", amqp_empty_table);
  amqp_confirm_select(c, 1);
  OK(c);
  for (int i = 0; i < 200; i++) publish(c, "", queue, "m");
  confirmed(c, 200);
  EXPECT(count(c, queue) == 200);
  publish(c, "", bytes("c.absent"), "lost");
  amqp_basic_return_t *returned = method(c, AMQP_BASIC_RETURN_METHOD);
  EXPECT(returned->reply_code == 312 && same(returned->reply_text, bytes("NO_ROUTE")) && same(returned->routing_key, bytes("c.absent")));
  amqp_message_t message;
  EXPECT(amqp_read_message(c, 1, &message, 0).reply_type == AMQP_RESPONSE_NORMAL && same(message.body, bytes("lost")));
  amqp_destroy_message(&message);
  confirmed(c, 201);
  EXPECT(amqp_queue_purge(c, 1, queue)->message_count == 200);
  amqp_queue_delete(c, 1, queue, 0, 0);
  OK(c);
  amqp_bytes_free(queue);

  amqp_table_entry_t limits[] = {{bytes("x-max-length"), {.kind = AMQP_FIELD_KIND_I32, .value.i32 = 1}},
                                 {bytes("x-overflow"), {.kind = AMQP_FIELD_KIND_UTF8, .value.bytes = bytes("reject-publish")}}};
  queue = declare(c, "", (amqp_table_t){2, limits});
  publish(c, "", queue, "1");
  confirmed(c, 202);
  publish(c, "", queue, "2");
  EXPECT(((amqp_basic_nack_t *)method(c, AMQP_BASIC_NACK_METHOD))->delivery_tag == 203);
  amqp_bytes_free(queue);
}

static void play_consume(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "c.consume", amqp_empty_table);
  char body[3];
  for (int i = 10; i < 35; i++) {
    snprintf(body, sizeof body, "%d", i);
    publish(c, "", queue, body);
  }
  amqp_basic_qos(c, 1, 0, 10, 0);
  OK(c);
  amqp_basic_consume(c, 1, queue, bytes("consumer"), 0, 0, 0, amqp_empty_table);
  OK(c);
  for (int i = 10; i < 30; i++) {
    amqp_envelope_t envelope;
    EXPECT(amqp_consume_message(c, &envelope, &patience, 0).reply_type == AMQP_RESPONSE_NORMAL);
    snprintf(body, sizeof body, "%d", i);
    EXPECT(same(envelope.message.body, bytes(body)) && !envelope.redelivered);
    if (i == 19) {
      EXPECT(count(c, queue) == 15); /* no more than the prefetch */
      amqp_basic_ack(c, 1, envelope.delivery_tag, 1);
    }
    amqp_destroy_envelope(&envelope);
  }
  amqp_channel_close(c, 1, AMQP_REPLY_SUCCESS); /* gives back what was not acknowledged */
  amqp_channel_open(c, 1);
  OK(c);
  uint64_t tag = get_text(c, queue, false, true, "20");
  amqp_basic_reject(c, 1, tag, 1);
  tag = get_text(c, queue, false, true, "20");
  amqp_basic_nack(c, 1, tag, 0, 0);
  get_text(c, queue, false, true, "21");

  amqp_basic_consume(c, 1, queue, amqp_empty_bytes, 0, 1, 0, amqp_empty_table);
  OK(c);
  amqp_connection_state_t other = dial(0);
  amqp_queue_delete(other, 1, queue, 0, 0);
  OK(other);
  amqp_destroy_connection(other);
  for (;;) { /* basic.cancel comes behind the deliveries */
    amqp_envelope_t envelope;
    amqp_rpc_reply_t reply = amqp_consume_message(c, &envelope, &patience, 0);
    if (reply.reply_type == AMQP_RESPONSE_NORMAL) {
      amqp_destroy_envelope(&envelope);
      continue;
    }
    EXPECT(reply.library_error == AMQP_STATUS_UNEXPECTED_STATE);
    method(c, AMQP_BASIC_CANCEL_METHOD);
    break;
  }
  amqp_bytes_free(queue);
}

/* A refusal closes its channel; the connection goes on. */
static void play_refusal(amqp_connection_state_t c) {
  amqp_queue_declare(c, 1, bytes("c.absent"), 1, 0, 0, 0, amqp_empty_table);
  amqp_rpc_reply_t reply = amqp_get_rpc_reply(c);
  EXPECT(reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION && reply.reply.id == AMQP_CHANNEL_CLOSE_METHOD);
  amqp_channel_close_t *close = reply.reply.decoded;
  EXPECT(close->reply_code == 404 && same(close->reply_text, bytes("NOT_FOUND - no queue 'c.absent' in vhost '/'")));
  amqp_channel_close_ok_t ok;
  EXPECT(amqp_send_method(c, 1, AMQP_CHANNEL_CLOSE_OK_METHOD, &ok) == AMQP_STATUS_OK);
  amqp_channel_open(c, 1);
  OK(c);
}

static void play_transaction(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "c.tx", amqp_empty_table);
  amqp_tx_select(c, 1);
  OK(c);
  publish(c, "", queue, "1");
  EXPECT(count(c, queue) == 0);
  amqp_tx_commit(c, 1);
  OK(c);
  publish(c, "", queue, "2");
  amqp_tx_rollback(c, 1);
  OK(c);
  EXPECT(count(c, queue) == 1);
  amqp_queue_delete(c, 1, queue, 0, 0);
  OK(c);
  amqp_bytes_free(queue);
}

static void play_rpc(amqp_connection_state_t c) {
  amqp_connection_state_t serving = dial(0);
  amqp_bytes_t queue = declare(serving, "c.rpc", amqp_empty_table);
  amqp_basic_consume(c, 1, bytes("amq.rabbitmq.reply-to"), amqp_empty_bytes, 0, 1, 0, amqp_empty_table);
  OK(c);
  amqp_basic_properties_t properties = {._flags = AMQP_BASIC_REPLY_TO_FLAG, .reply_to = bytes("amq.rabbitmq.reply-to")};
  EXPECT(amqp_basic_publish(c, 1, amqp_empty_bytes, queue, 0, 0, &properties, bytes("question")) == AMQP_STATUS_OK);
  amqp_basic_consume(serving, 1, queue, amqp_empty_bytes, 0, 1, 0, amqp_empty_table);
  OK(serving);
  amqp_envelope_t envelope;
  EXPECT(amqp_consume_message(serving, &envelope, &patience, 0).reply_type == AMQP_RESPONSE_NORMAL);
  publish(serving, "", envelope.message.properties.reply_to, "answer");
  amqp_destroy_envelope(&envelope);
  EXPECT(amqp_consume_message(c, &envelope, &patience, 0).reply_type == AMQP_RESPONSE_NORMAL);
  EXPECT(same(envelope.message.body, bytes("answer")));
  amqp_destroy_envelope(&envelope);
  amqp_queue_delete(serving, 1, queue, 0, 0);
  amqp_bytes_free(queue);
  amqp_destroy_connection(serving);
}

static void play_large(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "c.large", amqp_empty_table), body = amqp_bytes_malloc(12 << 20);
  for (size_t i = 0; i < body.len; i++) ((char *)body.bytes)[i] = (char)(i * i >> 7);
  EXPECT(amqp_basic_publish(c, 1, amqp_empty_bytes, queue, 0, 0, NULL, body) == AMQP_STATUS_OK);
  amqp_message_t message;
  get(c, queue, true, false, &message);
  EXPECT(same(message.body, body));
  amqp_destroy_message(&message);
  amqp_queue_delete(c, 1, queue, 0, 0);
  OK(c);
  amqp_bytes_free(body);
  amqp_bytes_free(queue);
}

/* Either side ends a connection without heartbeats after two of them have been missed. */
static void play_heartbeat(amqp_connection_state_t unused) {
  (void)unused;
  amqp_connection_state_t c = dial(3);
  EXPECT(amqp_get_heartbeat(c) == 3);
  amqp_frame_t frame;
  struct timeval idle = {12, 0};
  EXPECT(amqp_simple_wait_frame_noblock(c, &frame, &idle) == AMQP_STATUS_TIMEOUT); /* sends and takes heartbeats meanwhile */
  amqp_bytes_free(declare(c, "", amqp_empty_table));
  amqp_destroy_connection(c);
}

static void play_blocked(amqp_connection_state_t c) {
  amqp_bytes_t queue = declare(c, "", amqp_empty_table);
  publish(c, "", queue, "waits");
  amqp_bytes_free(queue);
  amqp_connection_blocked_t *blocked = method(c, AMQP_CONNECTION_BLOCKED_METHOD);
  EXPECT(memcmp(blocked->reason.bytes, "low on ", 7) == 0);
}

static const struct {
  const char *name;
  void (*play)(amqp_connection_state_t);
} scenarios[] = {{"declare", play_declare},   {"properties", play_properties},   {"confirm", play_confirm}, {"consume", play_consume},
                 {"refusal", play_refusal},   {"transaction", play_transaction}, {"rpc", play_rpc},         {"large", play_large},
                 {"heartbeat", play_heartbeat}, {"blocked", play_blocked}};

int main(int argc, char **argv) {
  setvbuf(stdout, NULL, _IOLBF, 0);
  if (argc < 2 || amqp_parse_url(argv[1], &server) != AMQP_STATUS_OK) {
    fprintf(stderr, "usage: %s AMQP_URL [SCENARIO]...\n", argv[0]);
    return 64;
  }
  for (size_t i = 0; i < sizeof scenarios / sizeof *scenarios; i++) {
    playing = scenarios[i].name;
    bool wanted = argc == 2 && strcmp(playing, "blocked") != 0;
    for (int a = 2; a < argc; a++) wanted |= strcmp(playing, argv[a]) == 0;
    if (!wanted) continue;
    amqp_connection_state_t c = dial(0);
    scenarios[i].play(c);
    if (strcmp(playing, "blocked") != 0) amqp_connection_close(c, AMQP_REPLY_SUCCESS); /* a blocked connection gets no answer */
    amqp_destroy_connection(c);
    printf("%s: ok\n", playing);
  }
  return 0;
}
