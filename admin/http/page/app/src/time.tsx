// The page shows and reads times only here. They are in UTC, as brokerctl's are, so a pasted time means the same instant even without its Z.

import { duration } from './format'

/** instant has milliseconds, which select messages, and no space, at which a shell would split it. */
export const instant = (at: number) => new Date(at).toISOString()

/** tick labels a chart's axis: midnight by its date, and other times by the time of day. */
export function tick(at: number): string {
  if (at % 86_400_000 === 0) return instant(at).slice(0, 10)
  return instant(at).slice(11, at % 60_000 ? 19 : 16) + 'Z'
}

/** readTime reads the forms that brokerctl does, and returns NaN for others. Date.parse alone would take a time without a zone as local. */
export function readTime(text: string): number {
  const [, day, time = '00:00', zone = 'Z'] = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(Z|[+-]\d\d:\d\d)?)?$/.exec(text.trim()) ?? []
  const exists = day && new Date(day).toJSON()?.startsWith(day) // browsers turn 30 February into March
  return exists ? Date.parse(`${day}T${time}${zone}`) : NaN
}

/** local writes the same instant in the browser's zone. */
function local(at: number): string {
  const ahead = -new Date(at).getTimezoneOffset() * 60_000
  return instant(at + ahead).replace('Z', (ahead < 0 ? '-' : '+') + instant(Math.abs(ahead)).slice(11, 16))
}

/** Time shows an instant. One click selects all of it. */
export const Time = ({ at }: { at: number }) => <time class="instant" title={'In your zone: ' + local(at)}>{instant(at)}</time>

/** Ago shows an age, with the instant as its tooltip. */
export const Ago = ({ at }: { at: number }) => <time dateTime={instant(at)} title={instant(at)}>{duration(Date.now() - at)} ago</time>
