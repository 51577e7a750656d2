/**
 * The termination messages of containers: a file of the host that each finds at its own path, and the end of the log where the Pod
 * asks for that.
 */
import type { ContainerInspectInfo } from 'dockerode';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { ContainerState } from '#src/base/ports/runtime.ts';
import { readMessageFile } from '../engines/message-files.ts';
import { LABEL } from '../engines/security.ts';
import type { Engine } from './engine.ts';
import { openLogs } from './sessions.ts';

/** The limits of Kubernetes' kubelet. */
const LOG_BYTES_MAX = 2048;
const LOG_LINES_MAX = 80;

export interface TerminationMessages {
  /** The state with its message, when it has ended and left one. */
  add(info: ContainerInspectInfo, state: ContainerState): Promise<ContainerState>;
}

export function createTerminationMessages(engine: Engine): TerminationMessages {
  /** Messages of ended containers, since each listing asks for them. */
  const kept = new BoundedCache<string, string>({ bytesMax: 8 * MIB, entriesMax: 8192 });

  async function endOfLog(info: ContainerInspectInfo): Promise<string> {
    const options = { follow: false, timestamps: false, tailLines: LOG_LINES_MAX, tty: info.Config.Tty };
    const output = await openLogs(engine, info.Id, options);
    let text = '';
    await output.pump((chunk) => void (text = (text + Buffer.from(chunk).toString('utf8')).slice(-LOG_BYTES_MAX)));
    return text;
  }

  async function find(info: ContainerInspectInfo, exitCode: number): Promise<string> {
    const file = info.Config.Labels[LABEL.message];
    const said = file === undefined ? '' : readMessageFile(file);
    const asksLog = info.Config.Labels[LABEL.messageOrLogs] === 'true';
    return said === '' && asksLog && exitCode !== 0 ? await endOfLog(info).catch(() => '') : said; // Without a log there is no message.
  }

  return {
    async add(info, state) {
      if (state.state !== 'exited' || state.message !== undefined) return state;
      let message = kept.get(state.id);
      if (message === undefined) {
        message = await find(info, state.exitCode ?? 0);
        kept.set(state.id, message);
      }
      return message === '' ? state : { ...state, message };
    },
  };
}
