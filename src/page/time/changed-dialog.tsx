/** Shows the diff between an object's earlier version and its current one. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { requestErrorMessage } from '../cluster/request.ts';
import { diffObjectsAsYaml, DiffView } from '../edit/difference.tsx';
import type { DiffLine } from '../edit/lines.ts';
import { Dialog } from '../parts/dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';

export function ObjectHistoryDiffDialog(props: {
  name: string;
  read: () => Promise<[then: DashboardKubeObject, now: DashboardKubeObject]>;
  close: () => void;
}): JSX.Element {
  const { name, read, close } = props;
  const [lines, setLines] = useState<readonly DiffLine[]>();
  const [problem, setProblem] = useState('');
  useEffect(() => {
    read().then(
      ([then, now]) => setLines(diffObjectsAsYaml(then, now)),
      (error: unknown) => setProblem(requestErrorMessage(error)),
    );
  }, []);
  return (
    <Dialog title={`Changes to ${name} since then`} close={close} size="large">
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      {lines === undefined && problem === '' && <p class="soft">Loading …</p>}
      {lines?.length === 0 && <p class="soft">Only the status or the resource version changed.</p>}
      {lines !== undefined && lines.length > 0 && <DiffView label="What has changed" lines={lines} />}
    </Dialog>
  );
}
