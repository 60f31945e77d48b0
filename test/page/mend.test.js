// What the engineer on call changes on the page. mend_test.go starts the node at PAGE, and this script.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { after, before, test } from 'node:test'
import axe from 'axe-core'
import { chromium } from 'playwright-core'

const { PAGE, CHROMIUM = '/usr/bin/chromium' } = process.env

let browser, page
const troubles = []
before(async () => {
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ['--no-sandbox'] })
  page = await browser.newPage({ viewport: { width: 1024, height: 900 } })
  page.setDefaultTimeout(60_000)
  page.on('pageerror', e => troubles.push(e.message))
  await page.goto(PAGE)
  await page.getByLabel('User').fill('guest')
  await page.getByLabel('Password').fill('guest')
  await press('Log in')
  await page.getByRole('heading', { name: 'Overview' }).waitFor()
})
after(async () => {
  await browser.close()
  assert.deepEqual(troubles, [])
})

async function api(method, path, body) {
  const answer = await fetch(`${PAGE}/api/${path}`, { method, body: JSON.stringify(body), headers: { Authorization: 'Basic ' + btoa('guest:guest') } })
  const text = await answer.text()
  assert.ok(answer.ok, text)
  return text && JSON.parse(text)
}

const publish = (exchange, routing_key, payload, headers = {}) =>
  api('POST', `exchanges/%2F/${exchange}/publish`, { routing_key, payload, payload_encoding: 'string', properties: { message_id: payload, headers } })
const bodies = async queue => (await api('GET', `brokerd/queues/%2F/${queue}/messages`)).messages.map(m => m.payload)
const press = (name, within = page) => within.getByRole('button', { name, exact: true }).click()

async function confirm(name) {
  await press(name, page.getByRole('dialog'))
  await page.getByRole('dialog').waitFor({ state: 'detached' })
}

async function look(name, selector) {
  await page.locator(selector).screenshot({ path: `../../dist/page/${name}.png` })
  await page.evaluate(axe.source)
  const { violations } = await page.evaluate(s => axe.run(s, { runOnly: ['wcag2a', 'wcag2aa'] }), selector)
  assert.deepEqual(violations.map(v => v.help), [], name)
}

test('a queue is paused, and its messages are edited, moved and discarded', async () => {
  for (const name of ['orders', 'parked']) await api('PUT', 'queues/%2F/' + name, { durable: true })
  for (const body of ['a', 'b', 'c', 'd']) await publish('amq.default', 'orders', body)
  await page.goto(`${PAGE}/#/queues/%2F/orders`)
  await press('Pause deliveries')
  await confirm('Pause')
  assert.equal((await api('GET', 'queues/%2F/orders')).paused, true)
  await press('Get messages')
  const row = i => page.locator('#messages li').nth(i)
  await press('Edit and resend', row(0))
  await page.getByLabel('New payload').fill('fixed')
  await look('message-edit', 'dialog')
  await confirm('Send')
  for (const i of [1, 2]) await row(i).locator('summary').click()
  await press('Send to a queue', row(1))
  await page.getByLabel('Target queue').fill('parked')
  await confirm('Send')
  await look('message-actions', '#messages')
  await press('Discard', row(2))
  await confirm('Discard')
  assert.deepEqual([await bodies('orders'), await bodies('parked')], [['d', 'fixed'], ['b']])
  await press('Resume deliveries')
  await confirm('Resume')
  await page.getByRole('button', { name: 'Pause deliveries' }).waitFor()
})

test('delayed messages are counted, released and cancelled', async () => {
  await api('PUT', 'exchanges/%2F/later', { type: 'x-delayed-message', arguments: { 'x-delayed-type': 'fanout' } })
  await api('PUT', 'queues/%2F/due', { durable: true })
  await api('POST', 'bindings/%2F/e/later/q/due', {})
  for (const body of ['first', 'second', 'third']) await publish('later', '', body, { 'x-delay': 86_400_000 })
  await page.goto(`${PAGE}/#/exchanges/%2F/later`)
  let left = 3
  for (const [hasText, action] of [['second', 'Release'], ['first', 'Discard']]) {
    await page.getByText(`${left--} delayed messages in all`).waitFor()
    await press(action, page.locator('#delayed tr').filter({ hasText }))
    await confirm(action)
  }
  await page.getByText('1 delayed message in all').waitFor()
  await look('delayed', '#delayed')
  assert.deepEqual(await bodies('due'), ['second'])
})

test('a clean MQTT client is found', async () => {
  await page.goto(`${PAGE}/#/mqtt`)
  await page.locator('#device').getByLabel('Client id').fill('lamp/3')
  await press('Show subscriptions')
  await page.getByText('lamps/3/#').waitFor()
  await look('device', '#device')
})

test('the support archive is downloaded', async () => {
  await page.goto(`${PAGE}/#/doctor`)
  await press('Support archive')
  const [download] = await Promise.all([page.waitForEvent('download'), confirm('Download')])
  assert.match(await readFile(await download.path(), 'latin1'), /^PK[^]*\/cpu\.pprof/)
})
