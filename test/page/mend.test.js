// What the engineer on call changes on the page. mend_test.go starts the node at PAGE, and this script.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { after, before, test } from 'node:test'
import axe from 'axe-core'
import { chromium } from 'playwright-core'
import { eventually } from './eventually.js'

const { PAGE, CHROMIUM = '/usr/bin/chromium' } = process.env

let browser, page
const troubles = []
before(async () => {
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ['--no-sandbox'] })
  page = await browser.newPage({ viewport: { width: 1366, height: 768 } })
  page.setDefaultTimeout(60_000)
  page.on('pageerror', e => troubles.push(e.message))
  await page.clock.install()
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
  const answer = await fetch(`${PAGE}/api/${path}`, { method, body: typeof body === 'string' ? body : JSON.stringify(body), headers: { Authorization: 'Basic ' + btoa('guest:guest') } })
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
  await eventually(async () => assert.deepEqual(await bodies('due'), ['second']))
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

const longName = i => `com.example.fulfilment.warehouse-events.order-line-reserved.consumer-${i}.retry`

/** refreshed refreshes the page until it passes a check. */
const refreshed = check => eventually(async () => {
  await page.getByRole('button', { name: 'Refresh now' }).dispatchEvent('click') // leaves the pointer where it is
  await check()
})

test('the menu and 15 queues with long names fit on a laptop', async () => {
  await api('PUT', 'policies/%2F/dead', { pattern: '^com', definition: { 'dead-letter-exchange': '', 'message-ttl': 86_400_000 } })
  await Promise.all(Array.from({ length: 15 }, (_, i) => api('PUT', 'queues/%2F/' + longName(i), { durable: true, arguments: { 'x-max-length': 9 } })))
  await page.goto(`${PAGE}/#/queues?name=example`)
  const rows = page.locator('.list tbody tr')
  for (const last of [rows.nth(14), page.locator('.side > a').last()]) {
    const { y, height } = await last.boundingBox()
    assert.ok(y + height <= 660, `${last} ends at ${y + height}`) // the browser's bars take the rest
  }
  await page.screenshot({ path: '../../dist/page/queues-long-names.png' })
  assert.equal(await page.locator('.wide').evaluate(e => e.scrollWidth - e.clientWidth), 0)
  assert.deepEqual(await rows.first().locator('[data-label=Features] .badge').allTextContents(), ['TTL', 'Lim', 'DLX', 'dead'])
})

test('neither rows nor buttons move under the pointer', async () => {
  const names = () => page.locator('a.row').evaluateAll(all => all.map(a => a.title))
  const order = await names()
  await page.locator('a.row').first().hover()
  await publish('amq.default', order[7], 'x')
  await refreshed(async () => assert.ok((await page.locator('[data-label=Ready]').allTextContents()).includes('1')))
  assert.deepEqual(await names(), order)
  await page.mouse.move(0, 0)
  await eventually(async () => assert.equal((await names())[0], order[7]))

  await page.getByRole('link', { name: order[7] }).click()
  const places = () => Promise.all(['Purge', 'Delete'].map(name => page.getByRole('button', { name, exact: true }).boundingBox()))
  const before = await places()
  await api('DELETE', `queues/%2F/${order[7]}/contents`)
  await api('POST', `brokerd/queues/%2F/${order[7]}/pause`)
  await refreshed(async () => assert.ok(await page.getByRole('button', { name: 'Redrive' }).isDisabled() && await page.getByText('Resume deliveries').isVisible()))
  assert.deepEqual(await places(), before)
})

test('a frozen page asks for nothing', async () => {
  await page.getByLabel('Refresh interval').selectOption('Frozen')
  await page.evaluate(() => {
    const real = fetch
    window.requests = 0
    window.fetch = (...request) => (window.requests++, real(...request))
  })
  const requestsInTenMinutes = () => page.clock.fastForward('10:00').then(() => page.evaluate('requests'))
  assert.equal(await requestsInTenMinutes(), 0)
  await page.getByLabel('Refresh interval').selectOption('Every 5 s')
  assert.ok(await requestsInTenMinutes() > 0)
})

test('one search finds objects and messages', async () => {
  const find = async text => {
    await page.getByLabel('Find anything').fill(text)
    await page.keyboard.press('Enter')
    await page.getByRole('heading', { name: 'Search for ' + text }).waitFor()
  }
  await find('E')
  await page.getByRole('link', { name: 'later' }).waitFor()
  for (const kind of ['Queues and streams', 'Exchanges', 'Policies', 'Nodes', 'Users']) await page.locator('main h2').getByText(kind, { exact: true }).waitFor()
  assert.deepEqual(await page.locator('.notice').allTextContents(), [])
  await eventually(async () => assert.equal((await api('GET', 'queues?page=1&sort=messages_ready&sort_reverse=true')).items.find(q => q.name === 'due').messages_ready, 1))
  await find('second')
  await page.getByRole('link', { name: 'due', exact: true }).click()
  await page.locator('#messages pre').getByText('second').waitFor()
})

test('messages are found by header, and exported, sent and discarded together', async () => {
  const large = 'x'.repeat(70_000) // more than a peek returns
  const id = '9007199254740993' // JavaScript would round it
  await api('PUT', 'queues/%2F/mixed', { durable: true })
  for (const [body, customer] of [['p', 7], ['q', 8], ['r', '7'], ['s', 9]]) await publish('amq.default', 'mixed', body, { customer })
  await api('POST', 'exchanges/%2F/amq.default/publish',
    `{"routing_key": "mixed", "payload": "${large}", "payload_encoding": "string", "properties": {"headers": {"customer": 7, "id": ${id}}}}`)
  await page.goto(`${PAGE}/#/queues/%2F/mixed`)
  await page.getByRole('heading', { name: 'mixed' }).waitFor()
  await page.getByLabel('With header').fill('customer=7')
  await press('Get messages')
  await page.getByLabel('Select all').check()
  const [download] = await Promise.all([page.waitForEvent('download'), press('Export selected')])
  const exported = await readFile(await download.path(), 'utf8')
  assert.deepEqual(JSON.parse(exported).map(m => m.payload), ['p', 'r', large])
  assert.ok(exported.includes(id))
  await page.getByLabel('Select message 3').uncheck()
  await press('Send selected')
  await page.getByLabel('Target queue').fill('parked')
  await confirm('Send')
  await page.getByLabel('Select all').check()
  await press('Discard selected')
  await confirm('Discard')
  assert.deepEqual([await bodies('mixed'), await bodies('parked')], [['q', 's'], ['b', 'p', 'r']])
})

test('the arguments of a queue are changed in place', async () => {
  const declare = () => api('PUT', 'queues/%2F/mail', { durable: true })
  await declare()
  for (const body of ['a', 'b', 'c']) await publish('amq.default', 'mail', body)
  await page.setViewportSize({ width: 1366, height: 768 })
  await page.goto(`${PAGE}/#/queues/%2F/mail`)
  await press('Change arguments')
  await press('x-max-length')
  await page.getByLabel('x-max-length', { exact: true }).fill('1')
  await page.getByText('This discards 2 messages').waitFor()
  await look('alter', 'dialog')
  await confirm('Change')
  assert.deepEqual(await bodies('mail'), ['c'])

  await declare()
  await page.locator('#former').getByText('user guest').waitFor()
  await look('former', '#former')
  await press('Stop accepting')
  await confirm('Stop accepting')
  await page.locator('#former').waitFor({ state: 'detached' })
  await assert.rejects(declare, /inequivalent/)
})
