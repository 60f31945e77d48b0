// Signs on to the management page through Keycloak, in Chromium. Argument: the URL of the page.

import assert from 'node:assert/strict'
import { chromium } from 'playwright-core'

const address = process.argv[2] + '#/queues'
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' })
try {
  const page = await browser.newPage()
  page.setDefaultTimeout(120_000)
  const click = name => page.getByRole('button', { name, exact: true }).click()
  const signOn = async user => {
    await click('Single sign-on')
    await page.getByLabel('Username or email').fill(user)
    await page.getByLabel('Password', { exact: true }).fill('change-me')
    await click('Sign In')
  }
  const queue = page.getByRole('link', { name: 'billing.invoices' })

  await page.goto(address)
  await signOn('olga')
  await queue.waitFor()
  assert.equal(page.url(), address)
  assert.equal(await page.locator('.user').textContent(), 'olga')

  // The realm takes each refresh token only once, so the second renewal needs the new one.
  for (let i = 0; i < 2; i++) {
    const renewal = await page.waitForResponse(r => r.request().method() === 'PUT' && r.url().endsWith('/session'))
    assert.equal(renewal.status(), 200)
  }
  await page.reload()
  await queue.waitFor()

  // Keycloak shows its form again only if its own session has ended too.
  await click('Log out')
  await signOn('stranger')
  await page.getByRole('alert').getByText('Not a management user').waitFor()
} finally {
  await browser.close()
}
