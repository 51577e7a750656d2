/** Converts the engine's inspect and list results to the types of the Runtime port. Pure. */
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode';
import type { RuntimeContainerState, SandboxState } from '#src/base/ports/runtime.ts';
import { RUNTIME_DRIVER_LABELS, withoutDriverLabels } from '../engines/security.ts';

/** The engine writes 0001-01-01T00:00:00Z for "never". */
function timeOf(text: string): number | undefined {
  const ms = Date.parse(text);
  return Number.isNaN(ms) || ms <= 0 ? undefined : ms;
}

export function containerStateFromDocker(info: ContainerInspectInfo): RuntimeContainerState {
  const labels = info.Config.Labels;
  const { State } = info;
  const { StopSignal: stopSignal } = info.Config as { StopSignal?: string };
  const startedAtMs = timeOf(State.StartedAt);
  const createdAtMs = timeOf(info.Created) ?? 0;
  const base: RuntimeContainerState = {
    id: info.Id,
    sandboxId: labels[RUNTIME_DRIVER_LABELS.sandbox] ?? '',
    podUid: labels[RUNTIME_DRIVER_LABELS.podUid] ?? '',
    name: labels[RUNTIME_DRIVER_LABELS.container] ?? '',
    attempt: Number(labels[RUNTIME_DRIVER_LABELS.attempt] ?? 0),
    state: 'created',
    image: labels[RUNTIME_DRIVER_LABELS.image] ?? info.Config.Image,
    imageId: info.Image,
    createdAtMs,
    labels: withoutDriverLabels(labels),
    ...(startedAtMs === undefined ? {} : { startedAtMs }),
    ...(stopSignal ? { stopSignal } : {}),
    ...(info.LogPath ? { logPath: info.LogPath } : {}),
  };
  if (State.Running) return { ...base, state: 'running', pid: State.Pid };
  if (State.Status === 'created') {
    // If the command cannot be started, the container stays in the state `created`, with the reason in `Error`.
    if (State.Error === '') return base;
    return {
      ...base,
      state: 'exited',
      exitCode: 128,
      reason: 'StartError',
      message: State.Error,
      finishedAtMs: createdAtMs,
    };
  }
  if (State.Status !== 'exited' && State.Status !== 'dead') return { ...base, state: 'unknown' };
  return {
    ...base,
    state: 'exited',
    exitCode: State.ExitCode,
    // For a very short run the engine may record a start time that is after the finish time.
    finishedAtMs: Math.max(timeOf(State.FinishedAt) ?? 0, startedAtMs ?? createdAtMs),
    reason: reasonOf(State),
    ...(State.Error === '' ? {} : { message: State.Error }),
  };
}

function reasonOf(state: ContainerInspectInfo['State']): string {
  if (state.ExitCode === 0) return 'Completed';
  // The engine also sets OOMKilled when only a child was killed and the container succeeded, so exit code 0 is checked
  // first.
  return state.OOMKilled ? 'OOMKilled' : 'Error';
}

export function sandboxStateFromDocker(info: ContainerInspectInfo): SandboxState {
  const labels = info.Config.Labels;
  const { State } = info;
  const ip = labels[RUNTIME_DRIVER_LABELS.ip] ?? engineAddressOf(info);
  const hostNetwork = labels[RUNTIME_DRIVER_LABELS.hostNetwork] === 'true';
  return {
    id: info.Id,
    podUid: labels[RUNTIME_DRIVER_LABELS.podUid] ?? '',
    attempt: Number(labels[RUNTIME_DRIVER_LABELS.attempt] ?? 0),
    state: State.Running ? 'ready' : 'notReady',
    ...(State.Running && info.HostConfig.NetworkMode === 'none' ? { netnsPath: `/proc/${State.Pid}/ns/net` } : {}),
    ...(ip === undefined || hostNetwork ? {} : { ip }),
    createdAtMs: timeOf(info.Created) ?? 0,
    labels: withoutDriverLabels(labels),
  };
}

function engineAddressOf(info: { NetworkSettings: { Networks: object } }): string | undefined {
  const networks = Object.values(info.NetworkSettings.Networks) as { IPAddress?: string }[];
  return networks.map((network) => network.IPAddress).find((address) => address !== undefined && address !== '');
}

/** The state of a container that cannot be inspected in time, from the list alone. */
export function uninspectedContainerState(info: ContainerInfo): RuntimeContainerState {
  const labels = info.Labels;
  return {
    id: info.Id,
    sandboxId: labels[RUNTIME_DRIVER_LABELS.sandbox] ?? '',
    podUid: labels[RUNTIME_DRIVER_LABELS.podUid] ?? '',
    name: labels[RUNTIME_DRIVER_LABELS.container] ?? '',
    attempt: Number(labels[RUNTIME_DRIVER_LABELS.attempt] ?? 0),
    state: 'unknown',
    image: labels[RUNTIME_DRIVER_LABELS.image] ?? info.Image,
    imageId: info.ImageID,
    createdAtMs: info.Created * 1000,
    labels: withoutDriverLabels(labels),
  };
}

/**
 * The state of a sandbox that cannot be inspected in time, from the list alone. The path of its network namespace is
 * unknown.
 */
export function uninspectedSandboxState(info: ContainerInfo): SandboxState {
  const labels = info.Labels;
  const ip =
    labels[RUNTIME_DRIVER_LABELS.hostNetwork] === 'true'
      ? undefined
      : (labels[RUNTIME_DRIVER_LABELS.ip] ?? engineAddressOf(info));
  return {
    id: info.Id,
    podUid: labels[RUNTIME_DRIVER_LABELS.podUid] ?? '',
    attempt: Number(labels[RUNTIME_DRIVER_LABELS.attempt] ?? 0),
    state: info.State === 'running' ? 'ready' : 'notReady',
    ...(ip === undefined ? {} : { ip }),
    createdAtMs: info.Created * 1000,
    labels: withoutDriverLabels(labels),
  };
}
