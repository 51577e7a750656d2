/** Checks of the Pod Security Standards, field by field. */
import type { Fields, Json } from '../requests/case.ts';
import { BASELINE, NODE, RESTRICTED } from './identities.ts';
import { make, play, type Questions, type Server, type Request } from './server.ts';
import { CONTAINER, USES, core, pod, requestsOf } from './objects.ts';

/** A Pod security context that passes `restricted`. Each row changes one thing in it; null removes a field. */
const SAFE_POD = { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } };
const SAFE_CONTAINER = { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } };

const each = (values: string | unknown[], change: (value: Json) => Fields) =>
  (typeof values === 'string' ? values.split(/\s+/) : values).map(change);
const profiles = (field: string) => [
  ...each('RuntimeDefault Unconfined', (type) => ({ [field]: { type } })),
  { [field]: { type: 'Localhost', localhostProfile: 'a' } },
];
/** Fields that the securityContexts of Pods and of containers have in common. */
const CONTEXTS = [
  ...each([true, false, null], (runAsNonRoot) => ({ runAsNonRoot })),
  ...each([0, 1000], (runAsUser) => ({ runAsUser })),
  { runAsGroup: 0 },
  ...profiles('seccompProfile'),
  { seccompProfile: null },
  ...profiles('appArmorProfile'),
  ...each('container_t container_init_t container_kvm_t container_engine_t spc_t', (type) => ({
    seLinuxOptions: { type },
  })),
  ...each('user role level', (field) => ({ seLinuxOptions: { [field]: 's0' } })),
  { windowsOptions: { hostProcess: false } },
];
const CAPABILITIES = `AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP
  SETUID SYS_CHROOT NET_RAW NET_ADMIN SYS_ADMIN SYS_PTRACE BPF ALL CAP_CHOWN chown`;
const CONTAINER_CONTEXTS = [
  ...CONTEXTS,
  { privileged: false },
  { privileged: true, allowPrivilegeEscalation: null },
  ...each([true, null], (allowPrivilegeEscalation) => ({ allowPrivilegeEscalation })),
  ...each(CAPABILITIES, (one) => ({
    capabilities: { drop: ['ALL'], add: [one] },
    ...(one === 'SYS_ADMIN' && { allowPrivilegeEscalation: null }),
  })),
  ...each([[], ['all'], ['NET_RAW']], (drop) => ({ capabilities: { drop } })),
  { procMount: 'Default' },
];
const PORTS = each([0, 8080], (hostPort) => ({ ports: [{ containerPort: 80, hostPort }] }));
const HOSTS = ['', '127.0.0.1', '::1', 'localhost', '192.0.2.1'];
const PROBES = ['livenessProbe', 'readinessProbe', 'startupProbe'];
const HOOKS = ['postStart', 'preStop'];
const SYSCTLS = `kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.ip_unprivileged_port_start
  net.ipv4.tcp_syncookies net.ipv4.ping_group_range net.ipv4.ip_local_reserved_ports net.ipv4.tcp_keepalive_time
  net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes net.ipv4.tcp_rmem
  net.ipv4.tcp_wmem net/ipv4/tcp_syncookies net.core.somaxconn kernel.msgmax`;
const VOLUMES = [
  ...Object.values(USES),
  {},
  { emptyDir: {} },
  { downwardAPI: {} },
  { projected: { sources: [] } },
  { csi: { driver: 'disk.example.com' } },
  { hostPath: { path: '/srv' } },
  { nfs: { server: 'nfs.example.com', path: '/' } },
  { iscsi: { targetPortal: 'disk.example.com', iqn: 'iqn.2001-04.com.example:a', lun: 0 } },
  { gitRepo: { repository: 'a' } },
  { flexVolume: { driver: 'a/b' } },
  {
    ephemeral: {
      volumeClaimTemplate: { spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } } },
    },
  },
];
const POD_FIELDS = [
  ...each('hostNetwork hostPID hostIPC shareProcessNamespace', (field) => ({ [field]: true })),
  ...each(VOLUMES, (source) => ({ volumes: [{ name: 'v', ...source }] })),
  { hostNetwork: true, securityContext: { windowsOptions: { hostProcess: true } } },
  { os: { name: 'windows' }, securityContext: { runAsNonRoot: true }, containers: [CONTAINER] },
  { hostUsers: false, securityContext: { runAsUser: 0, seccompProfile: SAFE_POD.seccompProfile } },
  { hostUsers: false, containers: [{ ...CONTAINER, securityContext: { ...SAFE_CONTAINER, procMount: 'Unmasked' } }] },
];

export async function pods(server: Server) {
  const { post, patch } = requestsOf(undefined);
  const container = (context?: Fields, fields?: Fields) => ({
    ...CONTAINER,
    securityContext: { ...SAFE_CONTAINER, ...context },
    ...fields,
  });
  const safe = (spec?: Fields, metadata?: Fields) =>
    pod('new', { securityContext: SAFE_POD, containers: [container()], ...spec }, metadata);
  const text = (change: Json) => JSON.stringify(change).replaceAll('"', '');
  const rows: Questions = {};
  for (const [level, namespace] of Object.entries({ baseline: BASELINE, restricted: RESTRICTED })) {
    const path = core('pods', namespace);
    const add = (where: string, change: Json, request: Request) =>
      (rows[`${level}: ${where} ${text(change)}`] = request);
    await make(server, path, safe({ nodeName: NODE, tolerations: [{ operator: 'Exists' }] }, { name: 'web' }));
    add('spec', {}, post(path, safe()));
    for (const change of POD_FIELDS) add('spec', change, post(path, safe(change)));
    for (const change of [...CONTEXTS, ...each(SYSCTLS, (name) => ({ sysctls: [{ name, value: '1' }] }))])
      add('Pod', change, post(path, safe({ securityContext: { ...SAFE_POD, ...change } })));
    for (const change of CONTAINER_CONTEXTS) {
      const second = [container(change, { name: 'd' })];
      add('container', change, post(path, safe({ containers: [container(), ...second] })));
      add('init container', change, post(path, safe({ initContainers: second })));
      add(
        'ephemeral container',
        change,
        patch(`${path}/web/ephemeralcontainers`, { spec: { ephemeralContainers: second } }),
      );
    }
    const withFields = (fields?: Fields) => post(path, safe({ containers: [container({}, fields)] }));
    for (const change of PORTS) add('container', change, withFields(change));
    for (const host of HOSTS)
      for (const way of ['httpGet', 'tcpSocket'])
        for (const place of [...PROBES, ...HOOKS]) {
          const handler = { [place]: { [way]: { host, port: 80 } } };
          const fields = HOOKS.includes(place) ? { lifecycle: handler } : handler;
          rows[`${level}: ${way} host=${host} (${place})`] = withFields(fields);
        }
    for (const profile of ['runtime/default', 'localhost/a', 'unconfined']) {
      const annotations = { 'container.apparmor.security.beta.kubernetes.io/c': profile };
      add('annotation', annotations, post(path, safe({}, { annotations })));
    }
    add(
      'applied',
      { hostPID: true },
      requestsOf(undefined).apply(`${path}/new`, { apiVersion: 'v1', kind: 'Pod', ...safe({ hostPID: true }) }),
    );
  }
  return await play(server, rows);
}
