/** Sets the number of Pods of a workload. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { requestErrorMessage } from '../cluster/request.ts';
import { Dialog } from '../parts/dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { valueAtPath } from './facts.tsx';
import { scaleWorkload } from './last-change.ts';

const REPLICAS_MAX = 2_147_483_647;

export function ScaleDialog(props: {
  kind: DiscoveredKind;
  object: DashboardKubeObject;
  close: () => void;
}): JSX.Element {
  const { kind, object, close } = props;
  const { namespace, name, uid = '' } = object.metadata;
  const now = Number(valueAtPath(object, 'spec', 'replicas') ?? 1);
  const [text, setText] = useState(String(now));
  const [problem, setProblem] = useState('');
  const wanted = /^\d+$/.test(text) ? Number(text) : NaN;
  const isRight = wanted <= REPLICAS_MAX && wanted !== now;
  async function apply(event: Event): Promise<void> {
    event.preventDefault();
    try {
      await scaleWorkload({
        kind,
        namespace,
        name,
        uid,
        path: apiPathForKind(kind, namespace, name),
        from: now,
        to: wanted,
      });
      close();
    } catch (error) {
      setProblem(requestErrorMessage(error));
    }
  }
  return (
    <Dialog title={`Scale ${name}`} close={close}>
      <form onSubmit={(event) => void apply(event)}>
        <label>
          Pods
          <input
            type="number"
            min="0"
            max={REPLICAS_MAX}
            value={text}
            autoFocus
            // The old number is selected, so that typing replaces it.
            onFocus={({ currentTarget }) => currentTarget.select()}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
        <p class="soft">{isRight ? `From ${now} to ${wanted}.` : `Current replicas: ${now}.`}</p>
        {wanted === 0 && now > 0 && <NoticeBox tone="wait">Scaling to 0 stops all Pods.</NoticeBox>}
        {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
        <footer class="buttons">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class="main" disabled={!isRight}>
            Scale
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
