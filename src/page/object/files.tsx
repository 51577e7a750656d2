/**
 * A file browser for a container: it lists folders, and downloads and uploads files, using the container's own
 * programs.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { execAndCollectOutput, type PodContainerRef } from '../cluster/exec.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { requestErrorMessage } from '../cluster/request.ts';
import { formatByteSize } from '../parts/amounts.ts';
import { saveBlobAsFile } from '../parts/save.ts';
import { Dialog } from '../parts/dialog.tsx';
import { FileButton } from '../parts/file-button.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { LiveAge } from '../parts/time.tsx';
import { ContainerPicker } from './container-choice.tsx';
import { allPodContainers } from './pod-panel.tsx';
import { DataTable, type DataTableColumn } from '../parts/table.tsx';

const FILE_BYTES_MAX = 256 * 1024 * 1024;
const LIST_BYTES_MAX = 4 * 1024 * 1024;
const SHOWN_MAX = 2_000;
/** The shell command that prints each file's mode, size, time and name. Symbolic links are followed. */
const LIST = 'cd -- "$1" && for f in .[!.]* *; do stat -L -c "%f %s %Y %n" -- "$f" 2>/dev/null; done; true';
/**
 * The shell command for uploads. It is given the number of bytes to read, because it never receives end-of-file on its
 * input.
 */
const BRING = 'head -c "$2" >"$1"';
const FOLDER_BITS = 0x4000;
const TYPE_BITS = 0xf000;

interface File {
  name: string;
  isFolder: boolean;
  bytes: number;
  changedMs: number;
}

export function FilesTab({ object }: { object: DashboardKubeObject }): JSX.Element {
  const containers = allPodContainers(object);
  const [container, setContainer] = useState(containers[0]?.name ?? '');
  const [folder, setFolder] = useState('/');
  const [edition, setEdition] = useState(0);
  const [read, setRead] = useState<readonly File[]>();
  const [problem, setProblem] = useState('');
  const [busy, setBusy] = useState('');
  /** An upload that awaits confirmation, because it would replace a file of the same name. */
  const [asked, setAsked] = useState<globalThis.File>();
  const { name, namespace = '' } = object.metadata;
  const place = { namespace, name, container };
  useEffect(() => {
    let isOpen = true;
    setRead(undefined);
    setProblem('');
    filesIn(place, folder).then(
      (files) => isOpen && setRead(files),
      (error: unknown) => isOpen && setProblem(requestErrorMessage(error)),
    );
    return () => void (isOpen = false);
  }, [namespace, name, container, folder, edition]);
  const act = async (what: string, work: () => Promise<void>): Promise<void> => {
    setBusy(what);
    setProblem('');
    await work().catch((error: unknown) => setProblem(requestErrorMessage(error)));
    setBusy('');
  };
  const take = (file: File): Promise<void> =>
    act(`Reading ${file.name} …`, async () => saveBlobAsFile(await contentOf(place, folder + file.name), file.name));
  const bring = (file: globalThis.File): Promise<void> =>
    act(`Writing ${file.name} …`, async () => {
      const input = new Uint8Array(await file.arrayBuffer());
      const command = ['sh', '-c', BRING, 'sh', folder + file.name, String(input.length)];
      await execAndCollectOutput(place, command, { input, outputBytesMax: LIST_BYTES_MAX });
      setEdition((before) => before + 1);
    });
  const known = (wanted: string): File | undefined => read?.find((one) => one.name === wanted && !one.isFolder);
  const replaced = asked && known(asked.name);
  const columns: readonly DataTableColumn<File>[] = [
    {
      title: 'Name',
      value: ({ name }) => name,
      cell: (file) => (
        <button
          type="button"
          class="link"
          title={file.isFolder ? undefined : 'Download'}
          onClick={() => (file.isFolder ? setFolder(`${folder}${file.name}/`) : void take(file))}
        >
          {file.name}
          {file.isFolder && '/'}
        </button>
      ),
    },
    {
      title: 'Size',
      value: ({ isFolder, bytes }) => (isFolder ? -1 : bytes),
      cell: ({ isFolder, bytes }) => (isFolder ? '' : formatByteSize(bytes)),
    },
    {
      title: 'Modified',
      value: ({ changedMs }) => -changedMs,
      cell: ({ changedMs }) => <LiveAge since={changedMs} />,
    },
  ];
  return (
    <section>
      {asked !== undefined && replaced !== undefined && (
        <Dialog title={`Replace ${asked.name}?`} close={() => setAsked(undefined)}>
          <p>
            The existing file ({formatByteSize(replaced.bytes)}) will be overwritten with yours (
            {formatByteSize(asked.size)}). This cannot be undone.
          </p>
          <footer class="buttons">
            <button type="button" onClick={() => void take(replaced)}>
              Download the existing file
            </button>
            <button type="button" onClick={() => setAsked(undefined)}>
              Cancel
            </button>
            <button
              type="button"
              class="danger"
              onClick={() => {
                setAsked(undefined);
                void bring(asked);
              }}
            >
              Replace
            </button>
          </footer>
        </Dialog>
      )}
      <div class="tools">
        <ContainerPicker names={containers.map(({ name: one }) => one)} chosen={container} choose={setContainer} />
        <Path folder={folder} open={setFolder} />
        <FileButton open={([file]) => file && (known(file.name) ? setAsked(file) : void bring(file))}>
          Upload a file
        </FileButton>
        <span class="soft" role="status">
          {busy}
        </span>
      </div>
      {problem !== '' && <NoticeBox tone="wait">{problem}</NoticeBox>}
      {read === undefined && problem === '' && <p class="soft">Loading …</p>}
      {read?.length === 0 && <p class="soft">This directory is empty, or the container’s user cannot read it.</p>}
      {read !== undefined && read.length > 0 && (
        <div class="card files">
          <DataTable
            isTight
            label="Files"
            rows={read.slice(0, SHOWN_MAX)}
            columns={columns}
            keyOf={({ name }) => name}
          />
          {read.length > SHOWN_MAX && <p class="soft">{read.length - SHOWN_MAX} more are not shown.</p>}
        </div>
      )}
    </section>
  );
}

/** The breadcrumb of parent folders, each of which can be opened. */
function Path({ folder, open }: { folder: string; open: (folder: string) => void }): JSX.Element {
  const names = folder.split('/').slice(1, -1);
  return (
    <span class="path">
      <button type="button" class="link" aria-label="Root directory" onClick={() => open('/')}>
        /
      </button>
      {names.map((name, at) => (
        <button
          key={`${at}${name}`}
          type="button"
          class="link"
          onClick={() => open(`/${names.slice(0, at + 1).join('/')}/`)}
        >
          {name}/
        </button>
      ))}
    </span>
  );
}

async function filesIn(place: PodContainerRef, folder: string): Promise<File[]> {
  const answer = await execAndCollectOutput(place, ['sh', '-c', LIST, 'sh', folder], {
    outputBytesMax: LIST_BYTES_MAX,
  });
  const files = (await answer.text()).split('\n').flatMap((line): File[] => {
    const [, mode = '', bytes, seconds, name = ''] = /^([0-9a-f]+) (\d+) (\d+) (.+)$/.exec(line) ?? [];
    if (name === '') return [];
    const isFolder = (Number.parseInt(mode, 16) & TYPE_BITS) === FOLDER_BITS;
    return [{ name, isFolder, bytes: Number(bytes), changedMs: Number(seconds) * 1000 }];
  });
  return files.toSorted((a, b) => Number(b.isFolder) - Number(a.isFolder) || (a.name < b.name ? -1 : 1));
}

const contentOf = (place: PodContainerRef, path: string): Promise<Blob> =>
  execAndCollectOutput(place, ['cat', '--', path], { outputBytesMax: FILE_BYTES_MAX });
