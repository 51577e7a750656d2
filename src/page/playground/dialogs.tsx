/** The playground's dialogs: what is simulated, a pasted manifest, and the run as a link or a file. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { type PlaygroundScript, scriptToFragment } from '#src/lab/playground/script.ts';
import { Dialog } from '../parts/dialog.tsx';
import { saveBlobAsFile } from '../parts/save.ts';
import { ObservableValue, useObservableValue } from '../parts/store.ts';
import { commandPlayer, embeddedText } from './simulator.ts';

const RUN_FILE = 'playground-run.json';
/** The text outlasts the dialog, so that a refused manifest can be corrected. */
const pasted = new ObservableValue(`apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 5
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      containers: [{ name: web, image: nginx }]
`);

export function AboutDialog({ version, close }: { version: string | undefined; close: () => void }): JSX.Element {
  return (
    <Dialog title="What is simulated" close={close}>
      <p>
        <b>Real:</b> each node runs the unchanged code of Kontiki {version}: Raft, its log and store, the API server,
        the scheduler, the controllers and the kubelet. All of it runs in this tab, and nothing is sent anywhere.
      </p>
      <p>
        <b>Simulated:</b> clocks, disks, the network, cryptography and containers. No image is pulled and no program
        runs. Every container starts and passes its probes, those of Jobs succeed, and every claim gets a volume. No
        traffic reaches a Pod.
      </p>
      <p>
        <b>Drawn:</b> the Raft messages that these nodes send, and their own election timers. Pings, forwarded writes
        and snapshots use the same links, and are not drawn.
      </p>
      <p>
        <b>Checked after every event:</b> a term has at most one leader, a leader has all committed entries, no two
        nodes commit different entries at one index, and all stores are equal at equal indexes.
      </p>
      <p>
        <button type="button" onClick={() => saveBlobAsFile(new Blob([embeddedText('notices')]), 'NOTICES.txt')}>
          Save the licence notices
        </button>
      </p>
    </Dialog>
  );
}

export function ManifestDialog({ node, close }: { node: string; close: () => void }): JSX.Element {
  const manifest = useObservableValue(pasted);
  const apply = (): void => {
    commandPlayer({ type: 'act', action: { type: 'apply', node, manifest: pasted.value } });
    close();
  };
  return (
    <Dialog title="Paste a manifest" close={close} size="large">
      <textarea
        aria-label="Manifest"
        rows={16}
        spellcheck={false}
        autofocus
        value={manifest}
        onInput={({ currentTarget }) => pasted.set(currentTarget.value)}
      />
      <p class="soft">The manifest becomes part of this page's address, so leave out real secrets.</p>
      <div class="buttons">
        <button type="button" class="main" onClick={apply}>
          Apply
        </button>
      </div>
    </Dialog>
  );
}

export function ShareDialog(props: { script: PlaygroundScript; close: () => void }): JSX.Element {
  const [script] = useState(props.script);
  const save = () => saveBlobAsFile(new Blob([`${JSON.stringify(script, undefined, 2)}\n`]), RUN_FILE);
  return (
    <Dialog title="Share this run" close={props.close}>
      <p>This link repeats the run up to now, from the seed {script.seed} and your actions.</p>
      <input
        aria-label="Link"
        readOnly
        autofocus
        value={new URL(`#${scriptToFragment(script)}`, location.href).href}
        onFocus={({ currentTarget }) => currentTarget.select()}
      />
      <p>
        A saved run ends in the same state, <code>{script.digest}</code>, on the command line:
        <code class="block">kontiki lab replay {RUN_FILE}</code>
      </p>
      <div class="buttons">
        <button type="button" class="main" onClick={save}>
          Save the run
        </button>
      </div>
    </Dialog>
  );
}
