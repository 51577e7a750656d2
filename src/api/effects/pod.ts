/** The support status of the fields of PodSpec, and of the small types that only PodSpec uses. */

/** The support status of a field, as used by all tables in this folder. */
export type Effect =
  /** The field works as in Kubernetes, or as `note` says. */
  | { is: 'works'; note: string }
  /** A Pod that sets the field does not start, and `note` is the reason; the values in `except` are harmless. */
  | { is: 'refused'; note: string; except: readonly unknown[] }
  /** The field has no purpose here; `note` says why that does no harm. */
  | { is: 'meaningless'; note: string }
  /** The field is accepted and has no effect. This is never a security setting. */
  | { is: 'ignored'; note: string };

/** A field's support status: either one for all runtimes, or one for containers and one for host processes. */
export type FieldEffect = Effect | { docker: Effect; process: Effect };
/** The support status of fields, keyed by type and then by field. */
export type Effects = Readonly<Record<string, Readonly<Record<string, FieldEffect>>>>;

export const works = (note = ''): Effect => ({ is: 'works', note });
export const refused = (note: string, ...except: unknown[]): Effect => ({ is: 'refused', note, except });
export const meaningless = (note: string): Effect => ({ is: 'meaningless', note });
export const ignored = (note = ''): Effect => ({ is: 'ignored', note });
export const byRuntime = (docker: Effect, process: Effect): FieldEffect => ({ docker, process });

/** Assigns the same support status to several fields, whose names are separated by spaces. */
export const all = (names: string, effect: FieldEffect): Record<string, FieldEffect> =>
  Object.fromEntries(names.split(' ').map((name) => [name, effect]));

const SEEN = works('processes of the host see each other in any case');
const NAMED = works('the name is in `$HOSTNAME`');

export const podEffects: Effects = {
  PodSpec: {
    ...all(
      'volumes initContainers containers ephemeralContainers restartPolicy terminationGracePeriodSeconds',
      works(),
    ),
    activeDeadlineSeconds: works(),
    dnsPolicy: byRuntime(works(), works('on a node that is root; elsewhere programs use the DNS servers of the host')),
    dnsConfig: byRuntime(works(), works('on a node that is root')),
    ...all(
      'nodeSelector nodeName affinity tolerations topologySpreadConstraints schedulerName schedulingGates',
      works(),
    ),
    serviceAccountName: works(),
    serviceAccount: works('the old name of serviceAccountName'),
    automountServiceAccountToken: works(),
    hostNetwork: works(),
    ...all('hostPID hostIPC shareProcessNamespace', byRuntime(works(), SEEN)),
    securityContext: works(),
    imagePullSecrets: byRuntime(works(), meaningless('no images are pulled')),
    ...all('hostname subdomain setHostnameAsFQDN hostnameOverride', byRuntime(works(), NAMED)),
    hostAliases: byRuntime(works(), meaningless('programs of the host read its `/etc/hosts`')),
    priorityClassName: works(),
    priority: works(
      'waiting Pods are placed in this order, and less important Pods are evicted for more important ones',
    ),
    preemptionPolicy: works(),
    readinessGates: works(),
    runtimeClassName: byRuntime(
      works("its handler is one of the engine's runtimes (`docker info`)"),
      refused('the process runtime has no handlers'),
    ),
    enableServiceLinks: works(),
    overhead: works('counted by the scheduler'),
    os: refused('only Linux runs here', { name: 'linux' }),
    hostUsers: byRuntime(
      works('`false` needs a Docker engine with `userns-remap`'),
      refused('no user namespaces are made here', true),
    ),
    resourceClaims: works('devices that a driver has published; the driver has to run on the node, too'),
    resources: works('each container without a limit of its own gets the whole limit of the Pod'),
    schedulingGroup: works('with the policy `gang` in its PodGroup, no Pod is placed until `minCount` Pods can be'),
  },
  HostAlias: all('ip hostnames', works()),
  LocalObjectReference: all('name', works()),
  PodDNSConfig: all('nameservers searches options', works()),
  PodDNSConfigOption: all('name value', works()),
  PodReadinessGate: all('conditionType', works()),
  PodSchedulingGate: all('name', works()),
  PodResourceClaim: all('name resourceClaimName resourceClaimTemplateName', works()),
  PodSchedulingGroup: all('podGroupName', works()),
};

const TERMS = 'requiredDuringSchedulingIgnoredDuringExecution preferredDuringSchedulingIgnoredDuringExecution';

/** The fields that decide on which node a Pod may run. The scheduler reads them. */
export const placementEffects: Effects = {
  Affinity: all('nodeAffinity podAffinity podAntiAffinity', works()),
  NodeAffinity: all(TERMS, works()),
  PodAffinity: all(TERMS, works()),
  PodAntiAffinity: all(TERMS, works()),
  NodeSelector: all('nodeSelectorTerms', works()),
  NodeSelectorTerm: all('matchExpressions matchFields', works()),
  NodeSelectorRequirement: all('key operator values', works()),
  PreferredSchedulingTerm: all('weight preference', works()),
  PodAffinityTerm: {
    ...all('labelSelector namespaces namespaceSelector topologyKey', works()),
    ...all('matchLabelKeys mismatchLabelKeys', works()),
  },
  WeightedPodAffinityTerm: all('weight podAffinityTerm', works()),
  Toleration: all('key operator value effect tolerationSeconds', works()),
  TopologySpreadConstraint: {
    ...all('maxSkew topologyKey whenUnsatisfiable labelSelector minDomains', works()),
    ...all('nodeAffinityPolicy nodeTaintsPolicy matchLabelKeys', works()),
  },
};

const NO_PROFILES = refused('the process runtime has no profiles', { type: 'Unconfined' });

/**
 * The support status of user and group fields. A node's data directory is closed to other users because it holds keys.
 */
const WHO = byRuntime(
  works(),
  works(
    'a node that is not root refuses another user or group than its own; another user cannot reach the volumes, since the data directory is closed to other users',
  ),
);

const shared: Record<string, FieldEffect> = {
  ...all('runAsUser runAsGroup', WHO),
  runAsNonRoot: works(),
  seccompProfile: byRuntime(
    works(
      'the default is the profile of the engine, or the setting [`containers.seccompDefault`](../settings.md); put profiles of your own into `/var/lib/kubelet/seccomp`',
    ),
    NO_PROFILES,
  ),
  appArmorProfile: byRuntime(works('refused by an engine that does not enforce them'), NO_PROFILES),
  seLinuxOptions: byRuntime(
    works('where the engine has SELinux; no meaning on other machines'),
    meaningless('no SELinux labels are set here'),
  ),
  windowsOptions: meaningless('only Linux runs here'),
};

/**
 * Security settings of Pods and containers. Each setting applies, or the Pod does not start and an Event gives the reason.
 * Settings for a system that this machine does not have are ignored, as in Kubernetes.
 */
export const securityEffects: Effects = {
  PodSecurityContext: {
    ...shared,
    supplementalGroups: WHO,
    supplementalGroupsPolicy: refused('the groups that the image gives its user are kept', 'Merge'),
    fsGroup: WHO,
    fsGroupChangePolicy: works('for `local` volumes; others are given to a group once'),
    sysctls: byRuntime(works('only those that Kubernetes calls safe'), refused('the process runtime sets none')),
    seLinuxChangePolicy: meaningless('volumes are relabelled as they are with `Recursive`'),
  },
  SecurityContext: {
    ...shared,
    allowPrivilegeEscalation: works(),
    ...all(
      'capabilities privileged',
      byRuntime(works(), works('a node that is not root cannot grant them, and refuses')),
    ),
    readOnlyRootFilesystem: byRuntime(
      works(),
      refused('the process runtime runs on the file system of the host', false),
    ),
    procMount: byRuntime(works(), meaningless('programs of the host see all of its `/proc`')),
  },
  Capabilities: all('add drop', works()),
  SELinuxOptions: all('user role type level', works()),
  Sysctl: all('name value', works()),
  SeccompProfile: all('type localhostProfile', works()),
  AppArmorProfile: all('type localhostProfile', works()),
};

const NOT_HERE = 'this kind of volume is not supported here';

/** The support status of the fields of volumes and their sources. */
export const volumeEffects: Effects = {
  Volume: {
    ...all('name emptyDir hostPath persistentVolumeClaim configMap secret downwardAPI projected', works()),
    csi: works('with drivers that know the mode `Ephemeral`'),
    ephemeral: works(),
    ...all('nfs iscsi fc gitRepo flexVolume', refused(NOT_HERE)),
    ...all('gcePersistentDisk awsElasticBlockStore azureFile azureDisk vsphereVolume cinder', refused(NOT_HERE)),
    image: byRuntime(works('with Docker a copy for each Pod'), refused('there are no images here')),
    ...all('glusterfs rbd cephfs flocker quobyte photonPersistentDisk portworxVolume', refused(NOT_HERE)),
    ...all('scaleIO storageos', refused(NOT_HERE)),
  },
  EphemeralVolumeSource: all('volumeClaimTemplate', works()),
  PersistentVolumeClaimTemplate: all('metadata spec', works('as for a PersistentVolumeClaim')),
  PersistentVolumeClaimSpec: {
    ...all('accessModes selector resources volumeName storageClassName', works()),
    volumeMode: byRuntime(
      works(),
      refused('programs of the host cannot be given devices; containers can, with Docker or containerd', 'Filesystem'),
    ),
    ...all(
      'dataSource dataSourceRef',
      works('for [`replicated` volumes, and CSI drivers that can do that](../volumes.md#snapshots-and-copies)'),
    ),
    volumeAttributesClassName: refused('attributes of volumes are not changed here'),
  },
  TypedLocalObjectReference: all('apiGroup kind name', works()),
  TypedObjectReference: {
    ...all('apiGroup kind name', works()),
    namespace: refused('a volume is made from a snapshot or claim of its own namespace'),
  },
  VolumeResourceRequirements: all('limits requests', works()),
  CSIVolumeSource: all('driver readOnly fsType volumeAttributes nodePublishSecretRef', works()),
  EmptyDirVolumeSource: { medium: works(), sizeLimit: works() },
  ImageVolumeSource: all('reference pullPolicy', works()),
  HostPathVolumeSource: {
    path: works(
      'below `/var/log` and `/var/lib/kubelet` a Pod gets [folders of its own node](../volumes.md#what-pods-find-on-their-host)',
    ),
    type: works(),
  },
  PersistentVolumeClaimVolumeSource: all('claimName readOnly', works()),
  ConfigMapVolumeSource: all('name items defaultMode optional', works()),
  SecretVolumeSource: all('secretName items defaultMode optional', works()),
  KeyToPath: all('key path mode', works()),
  DownwardAPIVolumeSource: all('items defaultMode', works()),
  DownwardAPIVolumeFile: all('path fieldRef resourceFieldRef mode', works()),
  ObjectFieldSelector: all('apiVersion fieldPath', works()),
  ResourceFieldSelector: all('containerName resource divisor', works()),
  ProjectedVolumeSource: all('sources defaultMode', works()),
  VolumeProjection: {
    ...all('configMap secret downwardAPI serviceAccountToken', works()),
    ...all('clusterTrustBundle podCertificate', refused('this source is not supported here')),
  },
  ConfigMapProjection: all('name items optional', works()),
  SecretProjection: all('name items optional', works()),
  DownwardAPIProjection: all('items', works()),
  ServiceAccountTokenProjection: all('audience expirationSeconds path', works()),
};

/**
 * The support status of the fields of Services. Their data plane is src/network/service-rules.ts; docs/runtimes.md
 * lists what the userspace proxy lacks.
 */
export const serviceEffects: Effects = {
  ServiceSpec: {
    ...all('ports selector clusterIP clusterIPs type externalName publishNotReadyAddresses sessionAffinity', works()),
    sessionAffinityConfig: works(),
    externalIPs: works('IPv4; the network must route the packets to a node'),
    externalTrafficPolicy: works('nodes that share a host count as one'),
    internalTrafficPolicy: works(),
    loadBalancerSourceRanges: works(),
    loadBalancerIP: works('an address of the setting `network.loadBalancer`'),
    loadBalancerClass: meaningless('read by the load balancer that you install'),
    allocateLoadBalancerNodePorts: works(),
    healthCheckNodePort: works(),
    ...all('ipFamilies ipFamilyPolicy', works('IPv6 with the setting `network.ipv6`; without it, it is refused')),
    trafficDistribution: works(),
  },
  ServicePort: {
    name: works(),
    protocol: works('SCTP needs nftables; the userspace proxy lacks it'),
    ...all('port targetPort nodePort', works()),
    appProtocol: works('passed on to the EndpointSlices'),
  },
  SessionAffinityConfig: all('clientIP', works()),
  ClientIPConfig: all('timeoutSeconds', works()),
};
