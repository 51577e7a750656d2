/**
 * Reads the termination messages of containers: from a host file that is mounted at the container's
 * `terminationMessagePath`, or from the end of the log if the Pod asks for that.
 */
import type { ContainerInspectInfo } from 'dockerode';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { readTerminationMessageFile } from '../engines/message-files.ts';
import { RUNTIME_DRIVER_LABELS } from '../engines/security.ts';
import type { DockerEngine } from './engine.ts';
import { openDockerContainerLogs } from './sessions.ts';

/** The limits on the log excerpt, the same as in Kubernetes' kubelet. */
const LOG_BYTES_MAX = 2048;
const LOG_LINES_MAX = 80;

export interface TerminationMessages {
  /** Adds the termination message to the state, if the container has exited and left one. */
  add(info: ContainerInspectInfo, state: RuntimeContainerState): Promise<RuntimeContainerState>;
}

export function createTerminationMessages(engine: DockerEngine): TerminationMessages {
  /** The cached messages of exited containers, since every listing needs them. */
  const kept = new BoundedCache<string, string>({ bytesMax: 8 * MIB, entriesMax: 8192 });

  async function endOfLog(info: ContainerInspectInfo): Promise<string> {
    const options = { follow: false, timestamps: false, tailLines: LOG_LINES_MAX, tty: info.Config.Tty };
    const output = await openDockerContainerLogs(engine, info.Id, options);
    let text = '';
    await output.pump((chunk) => void (text = (text + Buffer.from(chunk).toString('utf8')).slice(-LOG_BYTES_MAX)));
    return text;
  }

  async function find(info: ContainerInspectInfo, exitCode: number): Promise<string> {
    const file = info.Config.Labels[RUNTIME_DRIVER_LABELS.message];
    const said = file === undefined ? '' : readTerminationMessageFile(file);
    const asksLog = info.Config.Labels[RUNTIME_DRIVER_LABELS.messageOrLogs] === 'true';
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
