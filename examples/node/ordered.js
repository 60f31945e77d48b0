// Many workers, and yet the events of one customer one after the other.
const amqp = require('amqplib')

const WORKERS = 3

async function main() {
  const connection = await amqp.connect(process.env.AMQP_URL || 'amqp://guest:guest@127.0.0.1:5672/')
  const channel = await connection.createConfirmChannel()
  // The same routing key always leads to the same queue.
  await channel.assertExchange('customers', 'x-consistent-hash')
  for (let i = 0; i < WORKERS; i++) {
    // If several programs consume a queue, one works, and another one takes over when it ends.
    await channel.assertQueue(`customers.${i}`, {arguments: {'x-single-active-consumer': true}})
    await channel.bindQueue(`customers.${i}`, 'customers', '1')
  }

  const customers = ['ada', 'bob', 'eve']
  for (const step of ['created', 'paid', 'sent']) {
    for (const customer of customers) channel.publish('customers', customer, Buffer.from(step), {persistent: true})
  }
  await channel.waitForConfirms()

  const seen = Object.fromEntries(customers.map((customer) => [customer, []]))
  let left = 3 * customers.length
  await channel.prefetch(10)
  let finish
  const finished = new Promise((resolve) => (finish = resolve))
  for (let i = 0; i < WORKERS; i++) {
    await channel.consume(`customers.${i}`, (message) => {
      seen[message.fields.routingKey].push(message.content.toString())
      channel.ack(message)
      if (--left === 0) finish()
    })
  }
  await finished
  for (const customer of customers) console.log(`${customer}: ${seen[customer].join(' ')}`)
  await channel.close()
  await connection.close()
}

main()
