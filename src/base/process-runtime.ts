/** How a Node says that its Pods are host processes, and what users are told about it. */
import type { ProcessConfinement } from './ports/runtime.ts';

export const WITHOUT_ENGINE =
  'Pods run programs of this machine, without CPU or memory limits, and no image works except kontiki/demo';

export const HOST_FILE_ACCESS: Readonly<Record<ProcessConfinement, string>> = {
  confined: "Pods can read the machine's files, and change only their volumes",
  landlock:
    "Pods cannot write or delete the machine's files, but can change their permissions and times, and volumes are not mounted, because the kernel allows no mount namespace here",
  unconfined:
    "Pods can change and delete the machine's files, because the kernel allows neither a mount namespace nor Landlock here",
};

const SCHEME = 'kontiki-process:';

/** The `containerRuntimeVersion` of a Node, such as `kontiki-process://26.0.0+confined`. */
export const processRuntimeVersion = (nodeJs: string, confinement: ProcessConfinement | undefined): string =>
  `${SCHEME}//${nodeJs}${confinement === undefined ? '' : `+${confinement}`}`;

export const isProcessRuntime = (version = ''): boolean => version.startsWith(SCHEME);

/** Returns undefined for an engine, and for processes that the user has chosen. */
export function processConfinementOf(version = ''): ProcessConfinement | undefined {
  const [, suffix = ''] = version.split('+');
  return isProcessRuntime(version) && Object.hasOwn(HOST_FILE_ACCESS, suffix)
    ? (suffix as ProcessConfinement)
    : undefined;
}

/**
 * The program that a container names. Without a command it is the first argument, as for images without an entrypoint:
 * `kubectl run -it --image=busybox -- sh`. Undefined if only the image could tell, also if the arguments begin with a flag.
 */
export function hostProgramOf({
  command = [],
  args = [],
}: {
  command?: string[];
  args?: string[];
}): string | undefined {
  const [argument = ''] = args;
  return command[0] ?? (argument === '' || argument.startsWith('-') ? undefined : argument);
}
