import { useEffect, useState } from 'preact/hooks'
import { call, path, query } from '../api'
import { count, plural } from '../format'
import type { Page } from '../list'
import { peek } from '../message'
import { go, to, useRoute } from '../route'
import { useSession } from '../session'
import { Card, explain, Name, Notice } from '../ui'

export function SearchBox() {
  const [text, set] = useState('')
  return (
    <form role="search" onSubmit={e => { e.preventDefault(); if (text.trim()) go(to(['search'], { q: text.trim() })) }}>
      <input aria-label="Find anything" placeholder="Find a name or message id" dir="auto" spellcheck={false} value={text} onInput={e => set(e.currentTarget.value)} />
    </form>
  )
}

type Item = Record<'name' | 'vhost' | 'client_id' | 'queue' | 'user_provided_name', string> & { messages_ready?: number }

/** Kind is a list of the API, and the view that shows it. Without own, an item has no view of its own. */
interface Kind {
  title: string
  list: string
  view?: string
  /** The node cannot search this list, or not by the names that clients give themselves. */
  whole?: boolean
  own?: (item: Item) => string[]
  needs?: 'administrator' | 'monitor'
}

const kinds: Kind[] = [
  { title: 'Queues and streams', list: 'queues', own: q => ['queues', q.vhost, q.name] },
  { title: 'Exchanges', list: 'exchanges', own: x => ['exchanges', x.vhost, x.name] },
  { title: 'Connections', list: 'connections', whole: true, own: c => ['connections', c.name] },
  { title: 'MQTT sessions', list: 'brokerd/mqtt/sessions', view: 'mqtt', own: s => ['queues', s.vhost, s.queue] },
  { title: 'Policies', list: 'policies' },
  { title: 'Operator policies', list: 'operator-policies', view: 'policies' },
  { title: 'Shovels', list: 'shovels', needs: 'monitor' },
  { title: 'Federation upstreams', list: 'parameters/federation-upstream', view: 'federation', whole: true, needs: 'administrator' },
  { title: 'Nodes', list: 'nodes', whole: true, own: n => ['nodes', n.name], needs: 'monitor' },
  { title: 'Users', list: 'users', own: u => ['users', u.name], needs: 'administrator' },
  { title: 'Virtual hosts', list: 'vhosts', needs: 'administrator' },
]

async function named(kind: Kind, text: string): Promise<Page<Item>> {
  const columns = 'name,vhost,client_id,queue,user_provided_name'
  if (!kind.whole) return call('GET', kind.list + query({ page: 1, page_size: 8, name: text, columns }))
  const all = await call<Item[]>('GET', kind.list + query({ columns }))
  const items = all.filter(i => [i.name, i.user_provided_name].some(name => name?.toLowerCase().includes(text.toLowerCase())))
  return { items: items.slice(0, 20), filtered_count: items.length, total_count: all.length, page_count: 1 }
}

/** SearchView finds objects by a part of their name. Looking for a message costs more, so that starts by itself only if no name matches. */
export function SearchView({ vhost }: { vhost: string }) {
  const text = useRoute().query.get('q') ?? ''
  return <><h1>Search for <Name none="nothing">{text}</Name></h1>{text && <Results key={vhost + '\0' + text} text={text} vhost={vhost} />}</>
}

function Results({ text, vhost }: { text: string; vhost: string }) {
  const session = useSession()
  const [answers, set] = useState<(Kind & { page?: Page<Item>; error?: Error })[]>()
  const [asked, ask] = useState(false)
  useEffect(() => {
    Promise.all(kinds.filter(k => !k.needs || session[k.needs])
      .map(k => named(k, text).then(page => ({ ...k, page }), error => ({ ...k, error })))).then(set)
  }, [])
  if (!answers) return <p class="quiet" aria-busy="true">Loading …</p>
  const none = !answers.some(a => a.page?.filtered_count)
  return (
    <>
      {answers.map(({ title, list, view = list, own, page, error }) => !page ? <Notice kind="warn">{title}: {explain(error!)}</Notice> : page.filtered_count > 0 && (
        <Card title={title} actions={page.page_count <= 1 ? `${page.items.length} of ${count(page.filtered_count)}` : <a href={to([view], { name: text })}>All {count(page.filtered_count)}</a>}>
          {page.items.map(i => <Hit href={own ? to(own(i)) : to([view], { name: i.name })} name={i.user_provided_name || i.client_id || i.name} vhost={i.vhost} />)}
        </Card>
      ))}
      {none && <p class="empty">No name matches.</p>}
      {none || asked ? <MessageSearch id={text} vhost={vhost} /> : <button type="button" onClick={() => ask(true)}>Look for a message with this id</button>}
    </>
  )
}

interface Place {
  href: string
  name: string
  vhost?: string
}

const Hit = ({ href, name, vhost }: Place) => <div><a href={href}><Name>{name}</Name></a> {vhost && <span class="quiet">in <Name>{vhost}</Name></span>}</div>

/** mostSearched bounds the queues, and the histories, that one search reads. */
const mostSearched = 100

/** MessageSearch reads one history or queue at a time, and names what it could not read to the end. */
function MessageSearch({ id, vhost }: { id: string; vhost: string }) {
  const readable = useSession().may('read').filter(v => !vhost || v === vhost)
  const [hits, setHits] = useState<Place[]>([])
  const [gaps, setGaps] = useState<Place[]>([])
  const [outcome, end] = useState('')
  useEffect(() => {
    const left = new AbortController()
    const get = <T,>(address: string) => call<T>('GET', address, undefined, left.signal)
    const visit = async (place: Place, has: Promise<boolean | undefined>) => {
      const found = await has.catch(() => undefined)
      if (found !== false) (found ? setHits : setGaps)(all => [...all, place])
    }
    const search = async () => {
      for (const vhost of readable.slice(0, mostSearched)) {
        await visit({ name: 'Its history', vhost, href: to(['history'], { vhost, message_id: id }) },
          get<{ events: unknown[] }>(path`brokerd/history/${vhost}` + query({ message_id: id })).then(h => h.events.length > 0))
      }
      const { items } = await get<Page<Item>>((vhost ? path`queues/${vhost}` : 'queues') +
        query({ page: 1, page_size: mostSearched + 1, sort: 'messages_ready', sort_reverse: true, columns: 'name,vhost,messages_ready' }))
      const filled = items.filter(q => q.messages_ready !== 0)
      const queues = filled.slice(0, mostSearched).filter(q => readable.includes(q.vhost))
      for (const q of queues) {
        await visit({ ...q, href: to(['queues', q.vhost, q.name], { message_id: id }) },
          peek(q.vhost, q.name, { message_id: id, count: 1, bytes: 1 }, left.signal).then(f => f.messages.length > 0 || (f.end ? false : undefined)))
      }
      const cut = Math.max(filled.length, readable.length) > mostSearched ? ` A search reads at most ${mostSearched} histories and the ${mostSearched} fullest queues.` : ''
      return `Searched the history, and the ready messages of ${plural(queues.length, 'queue')}. Unacked and delayed messages show only in the history.${cut}`
    }
    search().catch(explain).then(end)
    return () => left.abort()
  }, [])
  return (
    <Card title="Messages with this id">
      {hits.map(Hit)}
      <p class="quiet" aria-live="polite">{outcome && !hits.length && 'None found. '}{outcome || 'Searching …'}</p>
      {gaps.length > 0 && <Notice kind="warn">Too long or not readable, so it may still be here: {gaps.map(Hit)}</Notice>}
    </Card>
  )
}
