// A chat room on the exchange amq.topic. STOMP's /topic/chat.lobby and MQTT's chat/lobby are both
// the routing key chat.lobby, so the two kinds of clients hear each other.

const { join, say } = document.forms

function show(text) {
  document.querySelector('ul').appendChild(document.createElement('li')).textContent = text
}

function report(status) {
  document.querySelector('[role=status]').textContent = status
  say.hidden = status !== 'Joined'
}

const lost = () => say.hidden || report('Reconnecting')

// Each of these connects, and returns the function that sends. Both libraries reconnect by
// themselves, and the subscription is made again each time.
const protocols = {
  STOMP({ url, user, password }) {
    const client = new StompJs.Client({
      brokerURL: url,
      connectHeaders: user ? { login: user, passcode: password } : {},
      reconnectDelay: 1000,
      onConnect() {
        client.watchForReceipt('joined', () => report('Joined'))
        client.subscribe('/topic/chat.*', message => show(message.body), { receipt: 'joined' })
      },
      onStompError: frame => report('Refused: ' + frame.body),
      onWebSocketClose: lost,
    })
    client.activate()
    return body => client.publish({ destination: '/topic/chat.lobby', body })
  },

  MQTT({ url, user, password }) {
    const client = mqtt.connect(url, { protocolVersion: 5, resubscribe: false, ...user && { username: user, password } })
    client.on('connect', () => client.subscribe('chat/+', { qos: 1 }, error => report(error?.message ?? 'Joined')))
    client.on('message', (topic, payload) => show(payload.toString()))
    client.on('error', error => report('Refused: ' + error.message))
    client.on('close', lost)
    return text => client.publish('chat/lobby', text, { qos: 1 })
  },
}

join.onsubmit = event => {
  event.preventDefault()
  join.hidden = true
  report('Connecting to ' + join.url.value)
  const send = protocols[join.protocol.value](Object.fromEntries(new FormData(join)))
  say.onsubmit = event => {
    event.preventDefault()
    send(say.text.value)
    say.reset()
  }
}
