/** The sandboxes of the process runtime. Each has host ports and, if the node has privileges, a network namespace. */
import { randomBytes } from 'node:crypto';
import { KontikiError } from '#src/base/errors.ts';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { createHostPorts } from '../host-ports/host-ports.ts';
import { readJsonFile, writeJsonFileAtomic } from '../system/json-files.ts';
import { isSameProcessAlive, signalUnlessGone } from '../system/process-identity.ts';
import { listDirectorySorted, type SandboxRecordFile } from './files.ts';
import { startNetnsHolder } from './launch.ts';
import { rejectUnsupportedSandbox } from './privileges.ts';
import type { ProcessRuntimeRecords } from './records.ts';
import type { ProcessRuntimeOptions } from './start.ts';
import { readProcessSandboxState } from './state.ts';

const SANDBOXES_MAX = 2000;

export const newProcessRuntimeId = (): string => randomBytes(8).toString('hex');

export function createProcessSandboxes(
  options: ProcessRuntimeOptions,
  records: ProcessRuntimeRecords,
): Pick<Runtime, 'runSandbox' | 'stopSandbox' | 'listSandboxes'> {
  const { files } = records;
  const hostPorts = createHostPorts(options.log, options.hostPorts);

  async function openPorts(file: SandboxRecordFile): Promise<string[]> {
    const { ip, state } = readProcessSandboxState(file);
    if (ip === undefined || state !== 'ready') return [];
    // Without a namespace a Pod listens on a loopback address, so a wildcard host port would conflict with the Pod's
    // own listener.
    const isAmongAll = file.holder === undefined && options.hostPorts === undefined;
    const ports = (file.spec.hostPorts ?? []).map((port) =>
      isAmongAll && port.hostIp === '' ? { ...port, hostIp: '127.0.0.1' } : port,
    );
    return await hostPorts.open(file.id, { ip, ports });
  }

  return {
    async runSandbox(spec) {
      if (listDirectorySorted(files.sandboxes).length >= SANDBOXES_MAX) {
        const why = `${SANDBOXES_MAX} sandboxes are the limit of the process runtime`;
        throw new KontikiError('RUNTIME_UNAVAILABLE', why, 'later');
      }
      rejectUnsupportedSandbox(spec);
      const holder = options.namespaces && !spec.hostNetwork ? await startNetnsHolder(options) : undefined;
      const created = { id: newProcessRuntimeId(), spec, createdAtMs: Date.now(), stopped: false };
      const file: SandboxRecordFile = { ...created, ...(holder ? { holder } : {}) };
      writeJsonFileAtomic(files.sandbox(file.id), file);
      const notes = await openPorts(file);
      return { ...readProcessSandboxState(file), ...(notes.length > 0 ? { notes } : {}) };
    },
    stopSandbox(id) {
      hostPorts.close(id);
      const file = readJsonFile<SandboxRecordFile>(files.sandbox(id));
      if (!file) return Promise.resolve();
      for (const container of records.containers()) if (container.sandboxId === id) records.kill(container.id);
      writeJsonFileAtomic(files.sandbox(id), { ...file, stopped: true });
      if (file.holder && isSameProcessAlive(file.holder)) signalUnlessGone(file.holder.pid, 'SIGKILL');
      return Promise.resolve();
    },
    async listSandboxes() {
      const all = records.sandboxes();
      hostPorts.keepOnly(new Set(all.map(({ id }) => id)));
      for (const file of all) if (file.spec.hostPorts) await openPorts(file);
      return all.map(readProcessSandboxState);
    },
  };
}
