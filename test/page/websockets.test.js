// examples/browser in Chromium. websockets_test.go starts the cluster and this script. SITE serves
// the example, STOMP and MQTT are the WebSocket listeners, and PAGE is the management page.

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { chromium } from 'playwright-core'

const { PAGE, SITE, CHROMIUM = '/usr/bin/chromium' } = process.env

let browser
before(async () => {
  // foreign.test stands for a name that its owner has pointed at the visitor's own machine.
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ['--no-sandbox', '--no-proxy-server', '--host-resolver-rules=MAP foreign.test 127.0.0.1'] })
})
after(() => browser.close())

async function open(t) {
  const page = await browser.newPage()
  t.after(() => page.close())
  return page
}

/** join loads the example from host, connects to the same name, and returns the outcome. */
async function join(page, protocol, user, host = '127.0.0.1') {
  await page.goto(`http://${SITE}/`.replace('127.0.0.1', host))
  await page.getByLabel('Protocol').selectOption(protocol)
  await page.getByLabel('WebSocket').fill(`ws://${process.env[protocol]}/ws`.replace('127.0.0.1', host))
  await page.getByLabel('User').fill(user)
  await page.getByLabel('Password').fill(user)
  await page.getByLabel('Password').press('Enter')
  return page.getByText(/^(Joined|Refused)/).textContent()
}

test('STOMP and MQTT hear each other, and operators see both', async t => {
  const pages = { STOMP: await open(t), MQTT: await open(t) }
  for (const protocol in pages) assert.equal(await join(pages[protocol], protocol, 'guest'), 'Joined')
  for (const protocol in pages) {
    for (const text of [`<b>Grüße</b> by ${protocol}`, `${protocol} at length ` + 'many words '.repeat(7000)]) {
      await pages[protocol].getByLabel('Message').fill(text)
      await pages[protocol].getByLabel('Message').press('Enter')
      for (const page of Object.values(pages)) assert.equal(await page.getByText(text.slice(0, 30)).textContent(), text)
    }
  }
  const page = await open(t)
  await page.goto(PAGE)
  await page.getByLabel('User').fill('guest')
  await page.getByLabel('Password').fill('guest')
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByRole('link', { name: 'Connections' }).first().click()
  await page.getByText('Columns', { exact: true }).click()
  await page.getByRole('checkbox', { name: 'Protocol' }).check()
  for (const title of ['Web STOMP 1.2', 'Web MQTT 5-0']) await page.getByText(title).waitFor()
  await page.screenshot({ path: '../../dist/page/websockets.png' })
})

for (const protocol of ['STOMP', 'MQTT']) {
  test(`a foreign page needs credentials of its own for ${protocol}`, async t => {
    const page = await open(t)
    assert.equal(await join(page, protocol, ''), 'Joined')
    assert.equal(await join(page, protocol, 'ann', 'foreign.test'), 'Joined')
    assert.match(await join(page, protocol, '', 'foreign.test'), /^Refused/)
    assert.match(await join(page, protocol, 'guest', 'foreign.test'), /^Refused/)
  })
}
