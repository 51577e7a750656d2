/** A shell in a container. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { EXEC_RESIZE_CHANNEL, EXEC_STATUS_CHANNEL, EXEC_STDIN_CHANNEL, openExec } from '../cluster/exec.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { styleNonce } from '../parts/nonce.ts';
import { ContainerPicker } from './container-choice.tsx';
import { allPodContainers } from './pod-panel.tsx';

const SHELL = 'command -v bash >/dev/null && exec bash; exec sh';
const COMMAND = ['env', 'TERM=xterm-256color', 'sh', '-c', SHELL];

export function TerminalTab({ object }: { object: DashboardKubeObject }): JSX.Element {
  const containers = allPodContainers(object);
  const [container, setContainer] = useState(containers[0]?.name ?? '');
  const [run, setRun] = useState(1);
  const [end, setEnd] = useState('');
  const place = useRef<HTMLDivElement>(null);
  const { name, namespace = '' } = object.metadata;
  useEffect(() => {
    if (place.current === null) return undefined;
    setEnd('');
    return openTerminalSession(
      place.current,
      () => openExec({ namespace, name, container }, COMMAND, { isTerminal: true }),
      setEnd,
    );
  }, [namespace, name, container, run]);
  return (
    <section class="terminal">
      <div class="tools">
        <ContainerPicker names={containers.map(({ name: one }) => one)} chosen={container} choose={setContainer} />
        <span class="soft">Shell in {container}. Press Ctrl+D to exit.</span>
      </div>
      {end !== '' && (
        <NoticeBox tone="wait">
          {end}{' '}
          <button type="button" onClick={() => setRun(run + 1)}>
            Reconnect
          </button>
        </NoticeBox>
      )}
      <div ref={place} class="screen" />
    </section>
  );
}

export function openTerminalSession(
  place: HTMLElement,
  connect: () => WebSocket,
  ended: (why: string) => void,
): () => void {
  const style = getComputedStyle(place);
  const terminal = new Terminal({
    fontFamily: style.fontFamily,
    fontSize: 13,
    screenReaderMode: true,
    theme: { background: style.backgroundColor, foreground: style.color, cursor: style.color },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(place);
  fit.fit();
  terminal.focus();
  const socket = connect();
  const encoder = new TextEncoder();
  /** Input that was typed before the shell was ready. */
  const early: string[] = [];
  const send = (channel: number, text: string): void => {
    if (socket.readyState === WebSocket.OPEN) socket.send(new Uint8Array([channel, ...encoder.encode(text)]));
    else if (socket.readyState === WebSocket.CONNECTING && channel === EXEC_STDIN_CHANNEL) early.push(text);
  };
  const resize = (): void => send(EXEC_RESIZE_CHANNEL, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  let why = '';
  socket.onopen = () => {
    resize();
    for (const text of early) send(EXEC_STDIN_CHANNEL, text);
  };
  socket.onmessage = ({ data }) => {
    const bytes = new Uint8Array(data as ArrayBuffer);
    if (bytes[0] !== EXEC_STATUS_CHANNEL) terminal.write(bytes.subarray(1));
    else why = endOf(new TextDecoder().decode(bytes.subarray(1)));
  };
  socket.onclose = ({ wasClean }) =>
    ended(
      why ||
        (wasClean
          ? 'The shell has ended.'
          : 'Could not open a shell: the image has none, the container is not running, or you lack permission.'),
    );
  terminal.onData((text) => send(EXEC_STDIN_CHANNEL, text));
  terminal.onResize(resize);
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(place);
  return () => {
    socket.onclose = null;
    observer.disconnect();
    socket.close();
    terminal.dispose();
  };
}

function endOf(status: string): string {
  const { status: word, message = '' } = JSON.parse(status) as { status?: string; message?: string };
  return word === 'Success' ? 'The shell has ended.' : `The shell has ended: ${message}`;
}

/** The terminal creates styles while it runs. The page's policy allows them only in elements with the right nonce. */
const create = document.createElement.bind(document);
document.createElement = ((name: string, options?: ElementCreationOptions) => {
  const element = create(name, options);
  if (name === 'style') element.nonce = styleNonce;
  return element;
}) as typeof document.createElement;
