import type { ComponentChildren, LooseInputHTMLAttributes, SelectHTMLAttributes, TextareaHTMLAttributes } from 'preact'
import { useEffect, useId, useRef, useState } from 'preact/hooks'
import { Advice } from './command'
import { valueText } from './keys'
import type { Polled } from './poll'

/** Name shows a name that a user chose: as text, apart from the direction of what stands around it. */
export function Name({ children, none = '(AMQP default)' }: { children?: string; none?: string }) {
  return children ? <bdi class="name" onPointerEnter={revealCut}>{children}</bdi> : <span class="quiet">{none}</span>
}

/** InVHost follows the name of an object, which other virtual hosts may have too. */
export const InVHost = ({ name }: { name: string }) => (name ? <> in vhost <Name>{name}</Name></> : null)

function revealCut({ currentTarget: name }: { currentTarget: HTMLElement }) {
  if (name.scrollWidth > name.clientWidth) name.title = name.textContent
  else name.removeAttribute('title')
}

/** RowLink names a row of a dense list. A long name loses its middle, because related names tend to differ at their end. */
export function RowLink({ href, name }: { href: string; name: string }) {
  const [, start, end] = /^([ -~]{12,})([ -~]{14})$/.exec(name) ?? [] // other scripts may join letters, or run from the right
  return end
    ? <a class="row" href={href} title={name} data-end={end}><span class="name">{start}<span class="redrawn">{end}</span></span></a>
    : <a class="row" href={href}><Name>{name}</Name></a>
}

export function Tile({ label, children, href }: { label: string; children: ComponentChildren; href?: string }) {
  const inner = (
    <>
      <span class="label">{label}</span>
      <span class="figure">{children}</span>
    </>
  )
  return href ? <a class="tile" href={href}>{inner}</a> : <div class="tile">{inner}</div>
}

export function Card({ title, actions, children, id }: { title?: ComponentChildren; actions?: ComponentChildren; children: ComponentChildren; id?: string }) {
  return (
    <section class="card" id={id}>
      {(title || actions) && (
        <header>
          <h2>{title}</h2>
          {actions && <div class="actions">{actions}</div>}
        </header>
      )}
      {children}
    </section>
  )
}

/** Cell is a column of a Table: its title, its content, and whether that is a number. */
type Cell<T> = [title: string, show: (row: T) => ComponentChildren, number?: boolean]

/** Table shows a few rows without paging or sorting. */
export function Table<T>({ rows, columns }: { rows: T[]; columns: Cell<T>[] }) {
  return (
    <table>
      <thead><tr>{columns.map(([title, , number]) => <th key={title} class={number ? 'number' : ''}>{title}</th>)}</tr></thead>
      <tbody>
        {rows.map((row, i) => (
          <tr key={i}>{columns.map(([title, show, number]) => <td key={title} data-label={title} class={number ? 'number' : ''}>{show(row)}</td>)}</tr>
        ))}
      </tbody>
    </table>
  )
}

/** Features shows the flags of a queue or an exchange. */
export function Features({ of }: { of: { durable: boolean; auto_delete: boolean; exclusive?: boolean; internal?: boolean } }) {
  const all = [of.durable ? 'durable' : 'transient', of.auto_delete && 'auto-delete', of.exclusive && 'exclusive', of.internal && 'internal']
  return <>{all.map(name => name && <Badge key={name}>{name}</Badge>)}</>
}

/** Wait shows what was asked for once it is there, and why it is not. */
export function Wait<T>({ of, children }: { of: Polled<T>; children: (data: T) => ComponentChildren }) {
  return (
    <>
      {of.error && <Notice kind="bad">{explain(of.error)}</Notice>}
      {of.data === undefined ? !of.error && <p class="quiet" aria-busy="true">Loading …</p> : children(of.data)}
    </>
  )
}

export function explain(error: Error): string {
  if (error instanceof TypeError) return 'Could not connect to the node. Retrying.'
  return error.message || 'The node refused this.'
}

export function Notice({ kind = 'info', children }: { kind?: 'info' | 'good' | 'warn' | 'bad'; children: ComponentChildren }) {
  return <div class={'notice ' + kind} role={kind === 'bad' ? 'alert' : undefined}>{typeof children === 'string' ? <Advice>{children}</Advice> : children}</div>
}

export function Badge({ kind = 'info', title, children }: { title?: string; kind?: 'info' | 'good' | 'warn' | 'bad'; children: ComponentChildren }) {
  return <span class={'badge ' + kind} title={title}>{children}</span>
}

/** Bar shows how much of something is used. */
export function Bar({ used, of, label }: { used: number; of: number; label: string }) {
  const part = of > 0 ? Math.min(1, used / of) : 0
  return (
    <span class="bar">
      <meter value={part} min={0} max={1} low={0.7} high={0.9} optimum={0} aria-label={label} />
      <span>{label}</span>
    </span>
  )
}

type FieldProps = { label: string; help?: ComponentChildren; error?: string }

export function Field({ label, help, error, ...rest }: FieldProps & LooseInputHTMLAttributes<HTMLInputElement>) {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input id={id} dir="auto" autocomplete="off" spellcheck={false} aria-describedby={help || error ? id + 'h' : undefined} {...(rest as object)} />
      {(help || error) && <small id={id + 'h'} class={error ? 'wrong' : ''}>{error ?? help}</small>}
    </div>
  )
}

export function TextArea({ label, help, error, ...rest }: FieldProps & TextareaHTMLAttributes<HTMLTextAreaElement>) {
  const id = useId()
  return (
    <div class="field wide">
      <label for={id}>{label}</label>
      <textarea id={id} dir="auto" spellcheck={false} rows={3} aria-describedby={help || error ? id + 'h' : undefined} {...rest} />
      {(help || error) && <small id={id + 'h'} class={error ? 'wrong' : ''}>{error ?? help}</small>}
    </div>
  )
}

export function Select({ label, options, help, ...rest }: FieldProps & { options: (string | [string, string])[] } & SelectHTMLAttributes<HTMLSelectElement>) {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} {...rest}>
        {options.map(o => (typeof o === 'string' ? <option value={o} key={o}>{o}</option> : <option value={o[0]} key={o[0]}>{o[1]}</option>))}
      </select>
      {help && <small>{help}</small>}
    </div>
  )
}

export function Check({ label, ...rest }: { label: ComponentChildren } & LooseInputHTMLAttributes<HTMLInputElement>) {
  return (
    <label class="check">
      <input type="checkbox" {...(rest as object)} /> {label}
    </label>
  )
}

/** Dialog is a question in front of the page. send may throw: the text of the error is shown, and the dialog stays. */
export function Dialog(props: {
  title: ComponentChildren
  children: ComponentChildren
  send: () => Promise<unknown>
  label: string
  danger?: boolean
  disabled?: boolean
  close: () => void
}) {
  const ref = useRef<HTMLDialogElement>(null)
  const [error, setError] = useState('')
  const [busy, setBusy] = useState(false)
  const id = useId()
  useEffect(() => {
    ref.current!.showModal()
  }, [])
  const submit = async (e: Event) => {
    e.preventDefault()
    setBusy(true)
    setError('')
    try {
      await props.send()
      props.close()
    } catch (e) {
      setError(explain(e as Error))
      setBusy(false)
    }
  }
  return (
    <dialog ref={ref} onClose={props.close} aria-labelledby={id}>
      <form onSubmit={submit}>
        <h2 id={id}>{props.title}</h2>
        <div class="fields">{props.children}</div>
        {error && <Notice kind="bad">{error}</Notice>}
        <footer>
          <button type="button" onClick={() => ref.current!.close()}>Cancel</button>
          <button type="submit" class={props.danger ? 'danger' : 'primary'} disabled={busy || props.disabled}>{props.label}</button>
        </footer>
      </form>
    </dialog>
  )
}

let tellAll = (_: string) => {}

/** tell shows a short text for some seconds, and lets screen readers say it. */
export const tell = (text: string) => tellAll(text)

export function Told() {
  const [text, set] = useState('')
  useEffect(() => {
    let timer = 0
    tellAll = text => {
      set(text)
      clearTimeout(timer)
      timer = setTimeout(() => set(''), 6000)
    }
    return () => clearTimeout(timer)
  }, [])
  return <div class="told" role="status">{text && <span dir="auto">{text}</span>}</div>
}

/** useFields keeps what is typed into a form. bind('name') connects a field. */
export function useFields<T extends Record<string, string | boolean>>(first: T) {
  const [values, set] = useState(first)
  const bind = (name: keyof T & string) => {
    const value = values[name]
    return typeof value === 'boolean'
      ? { checked: value, onChange: (e: Event) => set(v => ({ ...v, [name]: (e.target as HTMLInputElement).checked })) }
      : { value, onInput: (e: Event) => set(v => ({ ...v, [name]: (e.target as HTMLInputElement).value })) }
  }
  return { values, set, bind: bind as (name: keyof T & string) => any }
}

/** readJSON reads an object that somebody has typed; nothing is as good as an empty one. */
export function readJSON(text: string, what: string): Record<string, unknown> {
  if (!text.trim()) return {}
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (e) {
    throw new Error(`${what}: ${(e as Error).message}`)
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new Error(`${what}: want an object, such as {"x-max-length": 1000}`)
  return value as Record<string, unknown>
}

/** Arguments shows a table of AMQP, such as the arguments of a queue. Only settings get units, because a header may mean anything. */
export function Arguments({ of, settings }: { of?: Record<string, unknown>; settings?: boolean }) {
  const all = Object.entries(of ?? {})
  if (!all.length) return <span class="quiet">none</span>
  return (
    <dl class="pairs">
      {all.map(([name, value]) => (
        <div key={name}>
          <dt><Name>{name}</Name></dt>
          <dd><bdi class="name">{settings ? valueText(name, value) : typeof value === 'string' ? value : JSON.stringify(value)}</bdi></dd>
        </div>
      ))}
    </dl>
  )
}
