import type { ComponentChildren } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import { bytes } from './format'

/** Samples are what the node tells of a number over time, newest first. */
export interface Details {
  rate: number
  samples?: { sample: number; timestamp: number }[]
}

export interface Line {
  label: string
  color: 'a' | 'b' | 'c' | 'd' | 'e'
  details?: Details
  /** show how fast the number grows, not how large it is */
  growth?: boolean
}

/** ranges are how far back charts go: in words, in seconds, and how many seconds are between two points. */
const ranges: [string, number, number][] = [['Last ten minutes', 600, 5], ['Last hour', 3600, 30], ['Last day', 86400, 720]]

/** useRange keeps the choice of a range. history is what asks the node for it. */
export function useRange() {
  const [range, choose] = useState(0)
  const [, age, step] = ranges[range]
  return { range, choose, history: `?lengths_age=${age}&lengths_incr=${step}&msg_rates_age=${age}&msg_rates_incr=${step}&node_stats_age=${age}&node_stats_incr=${step}` }
}

/** Charts shows charts beside each other, and the choice of their range. */
export function Charts({ range, choose, children }: { range: number; choose: (n: number) => void; children: ComponentChildren }) {
  return (
    <>
      <div class="ranges" role="group" aria-label="Chart range">
        {ranges.map(([name], i) => <button type="button" class="small" key={name} aria-pressed={range === i} onClick={() => choose(i)}>{name}</button>)}
      </div>
      <div class="charts" key={range}>{children}</div>
    </>
  )
}

/** kept is how many points of a line stay while a view is open. */
const kept = 240

/** useLines keeps what the node has told of each line, and returns times and values as uPlot wants them. */
function useLines(lines: Line[], age: number): uPlot.AlignedData {
  const seen = useRef(new Map<string, Map<number, number>>())
  const times = new Set<number>()
  for (const line of lines) {
    let known = seen.current.get(line.label)
    if (!known) seen.current.set(line.label, (known = new Map()))
    // The newest one may still change.
    for (const s of line.details?.samples?.slice(1) ?? []) if (!known.has(s.timestamp)) known.set(s.timestamp, s.sample)
    for (const t of known.keys()) times.add(t)
  }
  const all = [...times].sort((a, b) => a - b).slice(-kept)
  const data = lines.map(line => {
    const known = seen.current.get(line.label)!
    let before: [number, number] | undefined
    return all.map(t => {
      const n = known.get(t)
      if (n === undefined || all.at(-1)! - t > age) return null
      const last = before
      before = [t, n]
      if (!line.growth) return n
      return last ? Math.max(0, ((n - last[1]) * 1000) / (t - last[0])) : null
    })
  })
  return [all.map(t => t / 1000), ...data]
}

const latest = (data: ArrayLike<number | null | undefined>) => Array.from(data).findLast(n => n != null)

function colors() {
  const style = getComputedStyle(document.documentElement)
  return (name: string) => style.getPropertyValue('--' + name).trim()
}

/** steps are what lies between two lines of a grid: of things that are counted, never a part of one. */
const steps = (least: number) => Array.from({ length: 15 }, (_, i) => [1, 2, 5].map(n => n * least * 10 ** i)).flat()
const binarySteps = Array.from({ length: 50 }, (_, i) => 2 ** i)

/** Chart draws lines over time. age is for how many milliseconds their subject has existed. */
export function Chart({ title, lines, format, age = Infinity }: { title: string; lines: Line[]; age?: number; format: (n: number) => string }) {
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>(undefined)
  const data = useLines(lines, age)
  const [dark, setDark] = useState(() => matchMedia('(prefers-color-scheme: dark)').matches)
  useEffect(() => {
    const scheme = matchMedia('(prefers-color-scheme: dark)')
    const change = () => setDark(scheme.matches)
    scheme.addEventListener('change', change)
    return () => scheme.removeEventListener('change', change)
  }, [])
  useEffect(() => {
    const element = box.current!
    const color = colors()
    const axis = { stroke: color('quiet'), grid: { stroke: color('line'), width: 1 }, ticks: { show: false }, font: '12px system-ui' }
    plot.current = new uPlot(
      {
        width: element.clientWidth || 300,
        height: 170,
        cursor: { y: false, points: { size: 7 } },
        scales: { y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] } },
        axes: [
          { ...axis, space: 90, size: 28, values: (_, all) => all.map(t => new Date(t * 1000).toLocaleTimeString([], { hour: '2-digit', minute: '2-digit', second: t % 60 ? '2-digit' : undefined })) },
          { ...axis, size: 62, incrs: format === bytes ? binarySteps : steps(lines.some(l => l.growth) ? 0.1 : 1), values: (_, all) => all.map(format) },
        ],
        series: [
          { label: 'Time', value: (u, t) => ((t ??= latest(u.data[0])!) ? new Date(t * 1000).toLocaleTimeString() : '–') },
          ...lines.map(l => ({
            label: l.label, stroke: color('chart-' + l.color), width: 2, points: { show: false },
            value: (u: uPlot, n: number | null, i: number, at: number | null) => format((at == null ? latest(u.data[i]) : n) ?? 0), // without a pointer: the latest
          })),
        ],
      },
      data,
      element,
    )
    const watch = new ResizeObserver(() => plot.current!.setSize({ width: element.clientWidth, height: 170 }))
    watch.observe(element)
    return () => {
      watch.disconnect()
      plot.current!.destroy()
    }
  }, [dark, lines.map(l => l.label).join()])
  useEffect(() => plot.current!.setData(data))
  const last = lines.map((l, i) => l.label + ' ' + format(latest(data[i + 1]) ?? 0)).join(', ')
  return (
    <figure class="chart">
      <figcaption>{title}</figcaption>
      <div ref={box} role="img" aria-label={`${title}, now: ${last}`} />
    </figure>
  )
}
