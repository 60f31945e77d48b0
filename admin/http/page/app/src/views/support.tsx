import { useState } from 'preact/hooks'
import { accepted } from '../api'
import { save } from '../download'
import { useSession } from '../session'
import { Check, Dialog, tell, useFields } from '../ui'

export function Support() {
  const { administrator } = useSession()
  const [asked, ask] = useState(false)
  const { values: v, bind } = useFields({ cpu: true })
  if (!administrator) return null
  return (
    <div class="actions">
      <button type="button" onClick={() => ask(true)}>Support archive</button>
      {asked && (
        <Dialog title="Support archive" label="Download" close={() => ask(false)} send={async () => {
          const answer = await accepted('POST', 'brokerd/support', { cpu_seconds: v.cpu ? 5 : 0 })
          save('brokerd-support.zip', await answer.blob())
          tell(answer.headers.get('X-Brokerd-Missing') === '0' ? 'The archive is complete.' : 'Some parts are missing. README.txt in the archive lists them.')
        }}>
          <p>One zip file with the status, settings, lists, recent log lines and profiles of all nodes that answer. It holds names and addresses, but no secrets or messages.</p>
          <Check label="With CPU profiles (takes 5 seconds)" {...bind('cpu')} />
        </Dialog>
      )}
    </div>
  )
}
