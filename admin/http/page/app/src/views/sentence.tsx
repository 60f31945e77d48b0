import { Name } from '../ui'

export type AuditEntry = { time: number; messages?: number; uncounted?: boolean } & Record<'action' | 'vhost' | 'object' | 'user' | 'address' | 'protocol' | 'detail' | 'error', string>

/** phrases has the actions whose names do not read as a verb and the kind of their object. */
const phrases: Record<string, string> = {
  Login: 'log in', DeclareBinding: 'bind', DeleteBinding: 'unbind', PublishMessage: 'publish a message to', GetMessages: 'get messages from',
  RedriveMessages: 'redrive messages from', DeleteMessage: 'delete a message of', MoveMessage: 'move a message from', ReleaseMessage: 'release a message of',
  RestoreKept: 'restore messages of', EraseKept: 'erase the kept messages of',
  SetPermission: 'set the permissions of', ClearPermission: 'clear the permissions of', SetPassword: 'set the password of', SetUserTags: 'set the tags of',
  SetTopicPermission: 'set the topic permissions of', ClearTopicPermission: 'clear the topic permissions of', DeleteRetained: 'delete retained messages',
  SetUserLimits: 'set the limits of', ClearUserLimits: 'clear the limits of', ChangeMembers: 'change the members of',
  TransferLeadership: 'transfer the leadership of', TransferLeader: 'transfer the leadership to', DeleteMQTTSession: 'delete MQTT session',
}

const irregular: Record<string, string> = {
  set: 'set', reset: 'reset', get: 'got', bind: 'bound', unbind: 'unbound', redrive: 'redrove', leave: 'left', hold: 'held', begin: 'began',
  apply: 'applied', trim: 'trimmed', transfer: 'transferred', control: 'controlled', log: 'logged', plan: 'planned', read: 'read',
}

/** deed turns PurgeQueue into "purged queue", or "failed to purge queue". */
function deed({ action, error }: AuditEntry): string {
  const words = phrases[action] ?? action.replace(/^Put/, 'Set').replace('VHost', 'VirtualHost').replace(/\B[A-Z](?=[a-z])/g, ' $&').toLowerCase()
  return error ? 'failed to ' + words : words.replace(/\w+/, verb => irregular[verb] ?? verb.replace(/e?$/, 'ed'))
}

const text = /"(?:\\.|[^"\\])*"/.source
const pair = new RegExp(`(${text}):\\s*(?:\\{\\s*"\\w+_value":\\s*)?(${text}|\\[[^\\]{]*\\]|[-+.\\w]+)`, 'g')

/** facts lists the values in JSON that the sentence lacks. It does not parse, because the broker cuts long requests and parsing rounds numbers. */
function facts(json: string, e?: AuditEntry): string[] {
  return [...json.matchAll(pair)].flatMap(([, quoted, raw]) => {
    const key: string = JSON.parse(quoted)
    const value: string = raw[0] === '"' ? JSON.parse(raw) : raw.replace(/["[\]]/g, '')
    if ((key === 'vhost' && value === e?.vhost) || (['name', 'user', 'queue', 'destination'].includes(key) && value === e?.object)) return []
    if (e && ['definition', 'value'].includes(key) && value[0] === '{') return facts(value)
    const choice = /^(?:DESTINATION_TYPE|PUT_MODE|ACK_MODE|NODE_ACTION)_(\w+)$/.exec(value)?.[1].toLowerCase().replaceAll('_', ' ')
    return key.replaceAll('_', ' ') + (raw === 'true' ? '' : ' ' + (choice || value || '(empty)'))
  })
}

function details(e: AuditEntry): string {
  try {
    return e.detail.replace(/^\{.*?(?:\}(?= for '|, by \w+$|$)|(?=\.\.\.$))/s, json => facts(json, e).join(', '))
  } catch {
    return e.detail // a refused request may hold anything
  }
}

/** removed counts the messages that went, unless the entry's detail has the same number. */
function removed({ messages = 0, uncounted, detail }: AuditEntry): string {
  const counted = messages + (messages === 1 ? ' message' : ' messages')
  if (uncounted) return messages ? 'at least ' + counted : 'an unknown number of messages'
  return messages && !detail.startsWith(counted) ? counted : ''
}

/** Sentence says who did what. Its tooltip has the entry as it is stored. */
export function Sentence({ of: e }: { of: AuditEntry }) {
  const more = [details(e), removed(e)].filter(Boolean).join(', ')
  const object = e.object || (e.action === 'PublishMessage' && 'amq.default')
  return (
    <div title={e.action + ' ' + e.detail}>
      <strong><Name>{e.user || (e.address ? 'Someone' : 'The broker')}</Name></strong> {deed(e)}
      {object && <> <strong><Name>{object}</Name></strong></>}
      {e.vhost && !e.action.endsWith('VHost') && <> in <Name>{e.vhost}</Name></>}
      {more && <span class="quiet"> (<Name>{more}</Name>)</span>}
      {e.error && <span class="wrong">: <Name>{e.error}</Name></span>}.
    </div>
  )
}
