const plain = new Intl.NumberFormat('en')
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 })

/** count shows a number of things: exactly, or short if it is long; undefined is not known. */
export const count = (n?: number) => (n === undefined ? '–' : Math.abs(n) < 100_000 ? plain.format(Math.round(n)) : short.format(n))
export const exact = (n = 0) => plain.format(n)

/** rate shows how many there are each second; null is not known. */
export function rate(n: number | null = 0): string {
  if (n === null) return '–'
  const r = Math.round(n * 10) / 10 || 0
  return (Math.abs(r) < 10 && r % 1 ? r.toFixed(1) : count(r)) + '/s'
}

export function bytes(n?: number): string {
  if (n === undefined) return '–'
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  let i = 0
  for (; Math.abs(n) >= 1024 && i < units.length - 1; i++) n /= 1024
  return (i && Math.abs(n) < 10 ? n.toFixed(1) : Math.round(n)) + ' ' + units[i]
}

export function duration(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1000))
  if (s < 60) return s + ' s'
  if (s < 3600) return Math.floor(s / 60) + ' min'
  if (s < 86400) return Math.floor(s / 3600) + ' h ' + Math.floor((s % 3600) / 60) + ' min'
  return Math.floor(s / 86400) + ' d ' + Math.floor((s % 86400) / 3600) + ' h'
}

/** plural(2, 'queue') is 2 queues. */
export const plural = (n: number, one: string, many = one + 's') => count(n) + ' ' + (n === 1 ? one : many)

/** elapsed shows a measured time, which may be short; undefined is not known. */
export const elapsed = (ms?: number) => (ms === undefined ? '–' : ms < 1 ? '< 1 ms' : ms < 999.5 ? Math.round(ms) + ' ms' : ms < 9950 ? (ms / 1000).toFixed(1) + ' s' : duration(ms))
