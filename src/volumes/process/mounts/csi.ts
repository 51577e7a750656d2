/** Serves the CSI driver `replicated.kontiki` (csi-calls.ts) over gRPC. It registers with the kubelet like any other driver. */
import { chmod, mkdir, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { createPluginGrpcServer } from '#src/drivers/plugins/grpc-server.ts';
import type { PluginMethodHandlers } from '#src/base/ports/plugins.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { shortenSocketPath } from '#src/drivers/plugins/socket-path.ts';
import {
  createCsiCallHandlers,
  REPLICATED_CSI_DRIVER_NAME,
  REPLICATED_CSI_VERSION,
  type CsiRequest,
} from './csi-calls.ts';
import type { VolumesProcess } from '../process.ts';

const CODES: Record<string, status> = {
  VOLUME_UNKNOWN: status.NOT_FOUND,
  VOLUME_EXISTS: status.ALREADY_EXISTS,
  VOLUME_IN_USE: status.FAILED_PRECONDITION,
  VOLUME_UNSTAGED: status.FAILED_PRECONDITION,
  VOLUME_NODE_AWAY: status.UNAVAILABLE,
  VOLUME_LATE: status.UNAVAILABLE,
  VOLUME_EMPTY: status.DATA_LOSS,
  VOLUME_CUT_LOST: status.DATA_LOSS,
  VOLUME_REFUSED: status.RESOURCE_EXHAUSTED,
  VOLUME_ARGUMENT: status.INVALID_ARGUMENT,
  VOLUME_TOO_LARGE: status.OUT_OF_RANGE,
  VOLUME_CUTS: status.RESOURCE_EXHAUSTED,
  VOLUME_UNFILLED: status.UNAVAILABLE,
  VOLUME_LINK: status.UNAVAILABLE,
  VOLUME_BUSY: status.ABORTED,
};

/** The fields that the CSI specification marks as REQUIRED, by method. */
const REQUIRED_FIELDS: Record<string, readonly (keyof CsiRequest)[]> = {
  CreateVolume: ['name', 'volumeCapabilities'],
  DeleteVolume: ['volumeId'],
  ValidateVolumeCapabilities: ['volumeId', 'volumeCapabilities'],
  ControllerPublishVolume: ['volumeId', 'nodeId', 'volumeCapability'],
  ControllerUnpublishVolume: ['volumeId'],
  ControllerExpandVolume: ['volumeId', 'capacityRange'],
  CreateSnapshot: ['sourceVolumeId', 'name'],
  DeleteSnapshot: ['snapshotId'],
  NodeStageVolume: ['volumeId', 'stagingTargetPath', 'volumeCapability'],
  NodeUnstageVolume: ['volumeId', 'stagingTargetPath'],
  NodePublishVolume: ['volumeId', 'targetPath', 'volumeCapability'],
  NodeUnpublishVolume: ['volumeId', 'targetPath'],
  NodeExpandVolume: ['volumeId', 'volumePath'],
};

/** Protobuf decodes an absent field as '', null or an empty list. @throws VOLUME_ARGUMENT. */
function checkRequiredFields(method: string, request: CsiRequest): void {
  for (const field of REQUIRED_FIELDS[method] ?? []) {
    const value = request[field];
    if (!value || (Array.isArray(value) && value.length === 0))
      throw new KontikiError('VOLUME_ARGUMENT', `${method} requires the field ${field}`, 'never');
  }
}

/** Starts the CSI server. `directory` is the kubelet's directory. Returns a function that stops the server. */
export async function serveCsi(volumes: VolumesProcess, directory: string): Promise<() => Promise<void>> {
  const endpoint = join(directory, 'plugins', REPLICATED_CSI_DRIVER_NAME, 'csi.sock');
  const registration = join(directory, 'plugins_registry', `${REPLICATED_CSI_DRIVER_NAME}-reg.sock`);
  const answers: PluginMethodHandlers = {};
  for (const [service, calls] of Object.entries(createCsiCallHandlers(volumes)))
    answers[service] = Object.fromEntries(
      Object.entries(calls).map(([name, call]) => [
        name,
        async (request: object, signal?: AbortSignal) => {
          try {
            checkRequiredFields(name, request as CsiRequest);
            return await call(request as CsiRequest, signal);
          } catch (error) {
            const code = CODES[error instanceof KontikiError ? error.code : ''] ?? status.INTERNAL;
            throw Object.assign(new Error(errorMessageOf(error)), { code });
          }
        },
      ]),
    );
  const end = await listen(endpoint, answers);
  // The kubelet connects as soon as it sees this socket.
  const endRegistration = await listen(registration, {
    'pluginregistration.Registration': {
      GetInfo: async () => ({
        type: 'CSIPlugin',
        name: REPLICATED_CSI_DRIVER_NAME,
        endpoint,
        supportedVersions: [REPLICATED_CSI_VERSION],
      }),
      NotifyRegistrationStatus: async () => ({}),
    },
  });
  return async () => {
    await endRegistration();
    await end();
  };
}

async function listen(path: string, answers: PluginMethodHandlers): Promise<() => Promise<void>> {
  await mkdir(dirname(path), { recursive: true, mode: 0o755 });
  await rm(path, { force: true });
  const sockets = new Set<{ destroy(): void }>();
  const accept = createPluginGrpcServer(answers);
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
    accept(socket);
  });
  const address = await shortenSocketPath(path);
  await new Promise<void>((resolve, reject) => server.once('error', reject).listen(address, resolve));
  await chmod(path, 0o600);
  return async () => {
    server.close();
    for (const socket of sockets) socket.destroy();
    await rm(path, { force: true });
  };
}
