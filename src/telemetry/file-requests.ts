/** Both ends of the requests with which a confined telemetry process has its node read files. */
import { KontikiError } from '#src/base/errors.ts';
import type {
  HostFilesystemUsage,
  ListedContainerLog,
  LogFileChunk,
  LogFilePosition,
  MachineFiles,
} from '#src/base/ports/machine-files.ts';
import {
  boundedStringCheck,
  findInvalidField,
  isNonNegativeInteger,
  objectShapeCheck,
  optionalCheck,
} from '#src/base/shape.ts';
import type { TelemetryRequester } from './between-nodes.ts';
import type { TelemetryRpcHandlers } from './rpc-channel.ts';

const TIMEOUT = { timeoutMs: 30_000 };
const READ_FIELDS = {
  name: boundedStringCheck(1000),
  from: optionalCheck(
    objectShapeCheck({ inode: Number.isInteger, offset: isNonNegativeInteger, tail: boundedStringCheck(200) }),
  ),
};

export const createFileRequestHandlers = (files: MachineFiles): TelemetryRpcHandlers => ({
  'files.logs': () => files.listLogs(),
  'files.read'(body) {
    const field = findInvalidField(body, READ_FIELDS);
    if (field !== undefined)
      throw new KontikiError('TELEMETRY_REFUSED', `'${field}' of a request for a log is invalid`, 'never');
    const { name, from } = body as { name: string; from?: LogFilePosition };
    return files.readLog(name, from);
  },
  'files.filesystems': () => files.filesystems(),
});

export const machineFilesThroughNode = (askNode: TelemetryRequester): MachineFiles => ({
  listLogs: async () => (await askNode('files.logs', null, TIMEOUT)) as ListedContainerLog[],
  readLog: async (name, from) => (await askNode('files.read', { name, from }, TIMEOUT)) as LogFileChunk | undefined,
  filesystems: async () => (await askNode('files.filesystems', null, TIMEOUT)) as HostFilesystemUsage[],
  close: () => undefined,
});
