// A client of MQTT.js with default settings that sends itself each line of its input. Arguments: addresses.
const mqtt = require('mqtt')
const readline = require('readline')

const servers = process.argv.slice(2).map(address => address.split(':')).map(([host, port]) => ({ host, port: Number(port) }))
const client = mqtt.connect({ servers, username: 'guest', password: 'guest' })
client.on('error', error => console.error(error))
client.on('message', (_topic, payload) => console.log(payload.toString()))
client.subscribe('echo')
readline.createInterface({ input: process.stdin }).on('line', line => client.publish('echo', line))
