/** Puts together how a container's program, or a command of `exec`, is started: confinement, resolver, privileges and variables. */
import { KontikiError } from '#src/base/errors.ts';
import { readJsonFile } from '../system/json-files.ts';
import { isSameProcessAlive } from '../system/process-identity.ts';
import { launchInOwnRoot, launchInRootOf, launchUnderLandlock, type ProcessLaunch } from './confinement/confinement.ts';
import {
  type ContainerRecordFile,
  isProgramExecutable,
  type ProcessRuntimeFiles,
  type SandboxRecordFile,
  type ShimStateFile,
} from './files.ts';
import { hostProcessEnvironment } from './launch.ts';
import { setprivArguments } from './privileges.ts';
import { resolvConfWrapperArgs, writeOwnResolvConf } from './resolv-conf.ts';
import { terminationFileOf } from './state.ts';

/** The name of a container's own resolv.conf in its directory. */
export const RESOLV_CONF_FILE_NAME = 'resolv.conf';
/** The pipe on which the shim waits for the launcher. */
const SHIM_DESCRIPTOR = 3;
const STDERR = 2;

export interface LaunchedContainer {
  files: ProcessRuntimeFiles;
  file: ContainerRecordFile;
  sandbox: SandboxRecordFile;
  namespaces: boolean;
}

export function launchOfContainer(container: LaunchedContainer, program: string): ProcessLaunch {
  return withPrivileges(container, newLaunch(container, { program, errorDescriptor: SHIM_DESCRIPTOR }));
}

/** Returns undefined if the container has no such program. @throws RUNTIME_NOT_FOUND. */
export function launchOfExec(container: LaunchedContainer, program: string): ProcessLaunch | undefined {
  const { files, file } = container;
  const place = { cwd: file.spec.workingDir ?? '/', env: environmentOf(container) };
  if (file.confinement !== 'confined') {
    if (!isProgramExecutable(program, place)) return undefined;
    return withPrivileges(container, newLaunch(container, { program, errorDescriptor: STDERR }));
  }
  // The shim writes the state only after the process has entered its root. Before that, its root is the host's.
  const state = readJsonFile<ShimStateFile>(files.container(file.id, 'state.json'));
  if (state === undefined || !isSameProcessAlive(state))
    throw new KontikiError('RUNTIME_NOT_FOUND', `container ${file.id} is not running`, 'later');
  if (!isProgramExecutable(program, { ...place, root: `/proc/${state.pid}/root` })) return undefined;
  return withPrivileges(container, launchInRootOf(state.pid, place));
}

function newLaunch(container: LaunchedContainer, wanted: { program: string; errorDescriptor: number }): ProcessLaunch {
  const { files, file, sandbox } = container;
  const { id, spec, confinement } = file;
  const start = { ...wanted, spec, env: environmentOf(container), messageFile: terminationFileOf(files, id) };
  const resolvConf = files.container(id, RESOLV_CONF_FILE_NAME);
  if (confinement === 'confined')
    return launchInOwnRoot(start, {
      directory: files.directory,
      resolvConf: writeOwnResolvConf(sandbox.spec.dns, resolvConf) ? resolvConf : undefined,
    });
  const launch =
    confinement === 'landlock'
      ? launchUnderLandlock(start, scratchOf(container))
      : { wrapper: [], env: start.env, cwd: spec.workingDir ?? '/' };
  return { ...launch, wrapper: [...resolvConfWrapperArgs(sandbox.spec.dns, resolvConf), ...launch.wrapper] };
}

const scratchOf = ({ files, file }: LaunchedContainer): string =>
  file.confinement === 'confined' ? '/tmp' : files.container(file.id, 'tmp');

function environmentOf(container: LaunchedContainer): Record<string, string> {
  const { files, file, sandbox, namespaces } = container;
  return hostProcessEnvironment(file.spec, sandbox, {
    namespaces,
    messageFile: terminationFileOf(files, file.id),
    home: file.confinement && scratchOf(container),
    areVolumesMounted: file.confinement === 'confined',
  });
}

const withPrivileges = ({ file }: LaunchedContainer, launch: ProcessLaunch): ProcessLaunch => ({
  ...launch,
  wrapper: [...launch.wrapper, ...setprivArguments(file.spec)],
});
