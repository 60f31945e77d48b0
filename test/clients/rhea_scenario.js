// Everyday use of AMQP 1.0 with rhea.
//
// Usage: rhea_scenario.js PREFIX SENDER_HOST:PORT RECEIVER_HOST:PORT
// The queues are those that TestAMQP10Clients declares; their names start with PREFIX.
const assert = require('node:assert/strict')
const { on, once } = require('node:events')
const rhea = require('rhea')

const [prefix, ...addresses] = process.argv.slice(2)
const queue = name => `/queues/${prefix}-${name}`

async function connect(address) {
  const [host, port] = address.split(':')
  const connection = rhea.create_container().connect({ host, port, username: 'guest', password: 'guest', reconnect: false, max_frame_size: 8192 })
  await once(connection, 'connection_open')
  return connection
}

async function close(connection) {
  connection.close()
  await once(connection, 'connection_close')
}

// send keeps to the credit, and returns when all messages are accepted.
async function send(connection, address, messages) {
  const sender = connection.open_sender(address)
  const accepted = on(sender, 'accepted')
  for (const message of messages) {
    while (!sender.sendable()) await once(sender, 'sendable')
    sender.send(message)
  }
  for (const _ of messages) await accepted.next()
}

// receive returns a receiver with a method that waits for the next message.
async function receive(connection, options) {
  const receiver = connection.open_receiver(options)
  const events = on(receiver, 'message')
  receiver.take = async () => (await events.next()).value[0].message
  await once(receiver, 'receiver_open')
  return receiver
}

const scenarios = {
  async manyInOrder(a, b) {
    const bodies = Array.from({ length: 3000 }, (_, n) => ({ n, padding: n % 500 ? '' : 'x'.repeat(300_000) }))
    for (const kind of ['classic', 'quorum', 'stream']) {
      const receiver = await receive(b, { source: queue(kind), credit_window: 100 })
      await send(a, queue(kind), bodies.map(body => ({ body, durable: true })))
      for (const body of bodies) assert.deepEqual((await receiver.take()).body, body)
    }
  },

  async unsettledComesBack(a, b) {
    await send(a, queue('quorum'), [{ body: 'task', durable: true }])
    const worker = await connect(addresses[0])
    assert.equal((await (await receive(worker, { source: queue('quorum'), autoaccept: false })).take()).first_acquirer, true)
    await close(worker)
    const again = await (await receive(b, queue('quorum'))).take()
    assert.deepEqual([again.body, Boolean(again.first_acquirer)], ['task', false])
  },

  async requestAndReply(a, b) {
    const service = await receive(b, queue('classic'))
    for (const capability of ['temporary-queue', 'rabbitmq:volatile-queue']) {
      const replies = await receive(a, { snd_settle_mode: 1, source: { dynamic: true, expiry_policy: 'link-detach', capabilities: [capability] } })
      await send(a, queue('classic'), [{ body: 7, message_id: capability, reply_to: replies.source.address }])
      const request = await service.take()
      await send(b, request.reply_to, [{ body: request.body ** 2, correlation_id: request.message_id }])
      const reply = await replies.take()
      assert.deepEqual([reply.body, reply.correlation_id], [49, capability])
    }
  },

  async expiry(a, b) {
    const missing = b.open_receiver({ source: queue('missing'), credit_window: 0 })
    await once(missing, 'receiver_close')
    assert.equal(missing.error.condition, 'amqp:not-found')
    await send(a, queue('quorum'), [{ body: 'late', durable: true, ttl: 1 }])
    const letter = await (await receive(b, queue('classic'))).take()
    assert.deepEqual([letter.body, letter.message_annotations['x-first-death-reason']], ['late', 'expired'])
  },
}

async function main() {
  process.exitCode = 1 // a lost connection ends the program without an exception
  for (const [name, scenario] of Object.entries(scenarios)) {
    const connections = await Promise.all(addresses.map(connect))
    await scenario(...connections)
    await new Promise(setImmediate) // rhea sends its outcomes
    // The temporary queues end with the first connection, which would detach the senders of the second.
    for (const connection of connections.reverse()) await close(connection)
    console.log('ok', name)
  }
  process.exitCode = 0
}

main()
