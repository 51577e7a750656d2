/**
 * The conformance table's rows whose tests run containers, under their upstream names, each with the case of
 * test/e2e/pods.test.ts that covers it.
 */
import type { Row } from './table.ts';

/** For each e2e test case, the upstream test names, as a map from a common prefix to the remainders of the names. */
const BY_CASE: [string, Record<string, string[]>][] = [
  [
    'environment',
    {
      '[sig-node] ConfigMap should be consumable': [
        'as environment variable names with various prefixes',
        'via environment variable',
        'via the environment',
      ],
      '[sig-node] Secrets should be consumable': [
        'as environment variable names variable names with various prefixes',
        'from pods in env vars',
        'via the environment',
      ],
      '[sig-node] Containers should be able to override': [
        "the image's default command (container entrypoint)",
        "the image's default command and arguments",
      ],
      '[sig-node] Downward API should provide': [
        "container's limits.cpu/memory and requests.cpu/memory as env vars",
        'default limits.cpu/memory from node allocatable',
        'host IP as an env var',
        'hostIPs as an env var',
        'pod UID as env vars',
        'pod name, namespace and IP address as env vars',
      ],
      '[sig-node] Pods should': ['contain environment variables for services', 'get a host IP'],
      '[sig-node] Variable Expansion should allow': [
        'composing env vars into new env vars',
        "substituting values in a container's args",
        "substituting values in a container's command",
      ],
    },
  ],
  [
    'files',
    {
      '[sig-storage] ConfigMap': [
        'binary data should be reflected in volume',
        'should be consumable from pods in volume',
        'should be consumable from pods in volume with defaultMode set',
        'should be consumable from pods in volume with mappings',
        'should be consumable from pods in volume with mappings and Item mode set',
        'should be consumable in multiple volumes in the same pod',
      ],
      '[sig-storage] Downward API volume should': [
        "provide container's cpu limit",
        'provide podname only',
        'set DefaultMode on files',
        'set mode on item file',
      ],
      '[sig-storage] EmptyDir wrapper volumes': ['should not conflict'],
      '[sig-storage] Projected combined should': ['project all components that make up the projection API'],
      '[sig-storage] Projected configMap should be consumable': [
        'from pods in volume',
        'from pods in volume with defaultMode set',
        'from pods in volume with mappings',
      ],
      '[sig-storage] Projected downwardAPI should': ['provide podname only', 'set DefaultMode on files'],
      '[sig-storage] Projected secret should be consumable': [
        'from pods in volume',
        'from pods in volume with defaultMode set',
      ],
      '[sig-storage] Secrets should be consumable': ['from pods in volume', 'from pods in volume with defaultMode set'],
      '[sig-storage] Subpath Atomic writer volumes should support subpaths with': [
        'configmap pod',
        'configmap pod with mountPath of existing file',
        'downward pod',
        'projected pod',
        'secret pod',
      ],
    },
  ],
  [
    'group',
    {
      '[sig-storage] ConfigMap should be consumable': ['from pods in volume as non-root'],
      '[sig-storage] Secrets should be consumable': [
        'from pods in volume as non-root with defaultMode and fsGroup set',
      ],
    },
  ],
  [
    'directories',
    {
      '[sig-storage] EmptyDir volumes': [
        'pod should support shared volumes between containers',
        ...['root', 'non-root'].flatMap((user) =>
          ['0644', '0666', '0777'].flatMap((mode) =>
            ['default', 'tmpfs'].map((medium) => `should support (${user},${mode},${medium})`),
          ),
        ),
        'volume on default medium should have the correct mode',
        'volume on tmpfs should have the correct mode',
      ],
      '[sig-node] Variable Expansion should': [
        'allow substituting values in a volume subpath',
        'succeed in writing subpaths in container',
      ],
    },
  ],
  [
    'confined',
    {
      '[sig-node] Kubelet when scheduling a read only busybox container should': ['not write to root filesystem'],
      '[sig-node] Security Context': [
        'When creating a container with runAsUser should run the container with uid 65534',
        'When creating a pod with privileged should run the container as unprivileged when false',
        'When creating a pod with readOnlyRootFilesystem should run the container with writable rootfs when readOnlyRootFilesystem=false',
        'should support container.SecurityContext.RunAsUser And container.SecurityContext.RunAsGroup',
        'should support pod.Spec.SecurityContext.RunAsUser And pod.Spec.SecurityContext.RunAsGroup',
        'when creating containers with AllowPrivilegeEscalation should not allow privilege escalation when false',
      ],
    },
  ],
  [
    'endings',
    {
      '[sig-node] Container Runtime blackbox test on terminated container should report termination message': [
        'as empty when pod succeeds and TerminationMessagePolicy FallbackToLogsOnError is set',
        'from file when pod succeeds and TerminationMessagePolicy FallbackToLogsOnError is set',
        'from log output if TerminationMessagePolicy FallbackToLogsOnError is set',
        'if TerminationMessagePath is set as non-root user and at a non-default path',
      ],
      '[sig-node] Kubelet when scheduling a busybox command that always fails in a pod should': [
        'be possible to delete',
        'have an terminated reason',
      ],
    },
  ],
  [
    'names and machine',
    {
      '[sig-node] Kubelet when scheduling an agnhost Pod with hostAliases should': ['write entries to /etc/hosts'],
      '[sig-node] KubeletManagedEtcHosts should': ['test kubelet managed /etc/hosts file'],
      '[sig-node] Sysctls should': ['support sysctls'],
    },
  ],
  [
    'restart policies',
    {
      '[sig-node] Container Runtime blackbox test when starting a container that exits should': [
        'run with the expected status',
      ],
    },
  ],
  [
    'init containers',
    {
      '[sig-node] InitContainer should': [
        'invoke init containers on a RestartAlways pod',
        'invoke init containers on a RestartNever pod',
        'not start app containers and fail the pod if init containers fail on a RestartNever pod',
        'not start app containers if init containers fail on a RestartAlways pod',
      ],
    },
  ],
  [
    'hooks',
    {
      '[sig-node] Container Lifecycle Hook when create a pod with lifecycle hook should execute': [
        'poststart exec hook properly',
        'poststart http hook properly',
        'prestop exec hook properly',
        'prestop http hook properly',
      ],
      '[sig-node] Kubelet when scheduling a busybox command in a pod should': ['print the output to logs'],
      '[sig-node] PreStop should': ['call prestop when killing a pod'],
    },
  ],
  [
    'probes',
    {
      '[sig-node] Probing container should': [
        '*not* be restarted with a /healthz http liveness probe',
        '*not* be restarted with a exec "cat /tmp/health" liveness probe',
        '*not* be restarted with a tcp:8080 liveness probe',
        'be restarted with a /healthz http liveness probe',
        'be restarted with a GRPC liveness probe',
        'be restarted with a exec "cat /tmp/health" liveness probe',
      ],
      '[sig-node] Probing container': ['with readiness probe that fails should never be ready and never restart'],
    },
  ],
  [
    'what changes while a Pod runs',
    {
      '[sig-node] Pods should': ['allow activeDeadlineSeconds to be updated'],
      '[sig-node] Ephemeral Containers': [
        'should update the ephemeral containers in an existing pod',
        'will start an ephemeral container in an existing pod',
      ],
      '[sig-node] Variable Expansion should': [
        'verify that a failing subpath expansion can be modified during the lifecycle of a container',
      ],
      '[sig-storage] ConfigMap': ['updates should be reflected in volume'],
      '[sig-storage] Downward API volume should': ['update labels on modification'],
      '[sig-storage] Projected configMap': [
        'optional updates should be reflected in volume',
        'updates should be reflected in volume',
      ],
      '[sig-storage] Secrets': ['optional updates should be reflected in volume'],
    },
  ],
];

export const POD_ROWS: Row[] = BY_CASE.flatMap(([where, names]) =>
  Object.entries(names).flatMap(([begin, ends]) =>
    ends.map((end) => ({ name: `${begin} ${end}`, checks: [`test/e2e/pods.test.ts: ${where}`], skips: [] })),
  ),
);
