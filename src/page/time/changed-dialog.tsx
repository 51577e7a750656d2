/** Shows the diff between an object's earlier version and its current one. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { KubeObject } from '../cluster/live-object.ts';
import { wordsOf } from '../cluster/request.ts';
import { Difference, differenceOf } from '../edit/difference.tsx';
import type { Line } from '../edit/lines.ts';
import { Dialog } from '../parts/dialog.tsx';
import { Notice } from '../parts/notice.tsx';

export function ChangedDialog(props: {
  name: string;
  read: () => Promise<[then: KubeObject, now: KubeObject]>;
  close: () => void;
}): JSX.Element {
  const { name, read, close } = props;
  const [lines, setLines] = useState<readonly Line[]>();
  const [problem, setProblem] = useState('');
  useEffect(() => {
    read().then(
      ([then, now]) => setLines(differenceOf(then, now)),
      (error: unknown) => setProblem(wordsOf(error)),
    );
  }, []);
  return (
    <Dialog title={`Changes to ${name} since then`} close={close} size="large">
      {problem !== '' && <Notice>{problem}</Notice>}
      {lines === undefined && problem === '' && <p class="soft">Loading …</p>}
      {lines?.length === 0 && <p class="soft">Only the status or the resource version changed.</p>}
      {lines !== undefined && lines.length > 0 && <Difference label="What has changed" lines={lines} />}
    </Dialog>
  );
}
