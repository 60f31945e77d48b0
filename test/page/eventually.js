import { setTimeout } from 'node:timers/promises'

/** eventually repeats a check until it passes. A busy machine distorts single samples. */
export async function eventually(check) {
  for (const end = Date.now() + 60_000; ; await setTimeout(250)) {
    try {
      return await check()
    } catch (e) {
      if (Date.now() > end) throw e
    }
  }
}
