/** Types of io.k8s.api.core.v1. The notation is in facts.ts. */
export const coreV1TypeTable = `
Volume name:string#1 +VolumeSource#2
VolumeSource hostPath:HostPathVolumeSource#1? emptyDir:EmptyDirVolumeSource#2?
  gcePersistentDisk:GCEPersistentDiskVolumeSource#3? awsElasticBlockStore:AWSElasticBlockStoreVolumeSource#4?
  gitRepo:GitRepoVolumeSource#5? secret:SecretVolumeSource#6? nfs:NFSVolumeSource#7? iscsi:ISCSIVolumeSource#8?
  glusterfs:GlusterfsVolumeSource#9? persistentVolumeClaim:PersistentVolumeClaimVolumeSource#10?
  rbd:RBDVolumeSource#11? flexVolume:FlexVolumeSource#12? cinder:CinderVolumeSource#13? cephfs:CephFSVolumeSource#14?
  flocker:FlockerVolumeSource#15? downwardAPI:DownwardAPIVolumeSource#16? fc:FCVolumeSource#17?
  azureFile:AzureFileVolumeSource#18? configMap:ConfigMapVolumeSource#19?
  vsphereVolume:VsphereVirtualDiskVolumeSource#20? quobyte:QuobyteVolumeSource#21? azureDisk:AzureDiskVolumeSource#22?
  photonPersistentDisk:PhotonPersistentDiskVolumeSource#23? projected:ProjectedVolumeSource#26?
  portworxVolume:PortworxVolumeSource#24? scaleIO:ScaleIOVolumeSource#25? storageos:StorageOSVolumeSource#27?
  csi:CSIVolumeSource#28? ephemeral:EphemeralVolumeSource#29? image:ImageVolumeSource#30?
PersistentVolumeClaimVolumeSource claimName:string#1 readOnly:boolean#2?
PersistentVolumeSource gcePersistentDisk:GCEPersistentDiskVolumeSource#1?
  awsElasticBlockStore:AWSElasticBlockStoreVolumeSource#2? hostPath:HostPathVolumeSource#3?
  glusterfs:GlusterfsPersistentVolumeSource#4? nfs:NFSVolumeSource#5? rbd:RBDPersistentVolumeSource#6?
  iscsi:ISCSIPersistentVolumeSource#7? cinder:CinderPersistentVolumeSource#8? cephfs:CephFSPersistentVolumeSource#9?
  fc:FCVolumeSource#10? flocker:FlockerVolumeSource#11? flexVolume:FlexPersistentVolumeSource#12?
  azureFile:AzureFilePersistentVolumeSource#13? vsphereVolume:VsphereVirtualDiskVolumeSource#14?
  quobyte:QuobyteVolumeSource#15? azureDisk:AzureDiskVolumeSource#16?
  photonPersistentDisk:PhotonPersistentDiskVolumeSource#17? portworxVolume:PortworxVolumeSource#18?
  scaleIO:ScaleIOPersistentVolumeSource#19? local:LocalVolumeSource#20? storageos:StorageOSPersistentVolumeSource#21?
  csi:CSIPersistentVolumeSource#22?
PersistentVolume +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:PersistentVolumeSpec#2?&
  status:PersistentVolumeStatus#3?&
PersistentVolumeSpec capacity:{}Quantity#1? +PersistentVolumeSource#2
  accessModes:[]string#3?@atomic|ReadWriteOnce|ReadOnlyMany|ReadWriteMany|ReadWriteOncePod
  claimRef:ObjectReference#4?@granular persistentVolumeReclaimPolicy:string#5?|Recycle|Delete|Retain
  storageClassName:string#6? mountOptions:[]string#7?@atomic volumeMode:string#8?*|Block|Filesystem
  nodeAffinity:VolumeNodeAffinity#9? volumeAttributesClassName:string#10?*
VolumeNodeAffinity required:NodeSelector#1?
PersistentVolumeStatus phase:string#1?|Pending|Available|Bound|Released|Failed message:string#2? reason:string#3?
  lastPhaseTransitionTime:Time#4?*
PersistentVolumeList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]PersistentVolume#2
PersistentVolumeClaim +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:PersistentVolumeClaimSpec#2?&
  status:PersistentVolumeClaimStatus#3?&
PersistentVolumeClaimList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]PersistentVolumeClaim#2
PersistentVolumeClaimSpec accessModes:[]string#1?@atomic|ReadWriteOnce|ReadOnlyMany|ReadWriteMany|ReadWriteOncePod
  selector:meta-v1.LabelSelector#4? resources:VolumeResourceRequirements#2?& volumeName:string#3?
  storageClassName:string#5?* volumeMode:string#6?*|Block|Filesystem dataSource:TypedLocalObjectReference#7?
  dataSourceRef:TypedObjectReference#8? volumeAttributesClassName:string#9?*
TypedObjectReference apiGroup:string#1~ kind:string#2 name:string#3 namespace:string#4?*
ModifyVolumeStatus targetVolumeAttributesClassName:string#1? status:string#2|Pending|InProgress|Infeasible
PersistentVolumeClaimCondition type:string#1 status:string#2|True|False|Unknown lastProbeTime:Time#3?&
  lastTransitionTime:Time#4?& reason:string#5? message:string#6?
PersistentVolumeClaimStatus phase:string#1?|Pending|Bound|Lost
  accessModes:[]string#2?@atomic|ReadWriteOnce|ReadOnlyMany|ReadWriteMany|ReadWriteOncePod capacity:{}Quantity#3?
  conditions:[]PersistentVolumeClaimCondition#4?@map(type)^merge:type allocatedResources:{}Quantity#5?
  allocatedResourceStatuses:{}string#7?@granular currentVolumeAttributesClassName:string#8?*
  modifyVolumeStatus:ModifyVolumeStatus#9? healthStatus:VolumeHealthStatus#10?
HostPathVolumeSource path:string#1
  type:string#2?*|""|DirectoryOrCreate|Directory|FileOrCreate|File|Socket|CharDevice|BlockDevice
EmptyDirVolumeSource medium:string#1?|""|Memory|HugePages|HugePages- sizeLimit:Quantity#2?* mode:int32#3?*
GlusterfsVolumeSource endpoints:string#1 path:string#2 readOnly:boolean#3?
GlusterfsPersistentVolumeSource endpoints:string#1 path:string#2 readOnly:boolean#3? endpointsNamespace:string#4?*
RBDVolumeSource monitors:[]string#1@atomic image:string#2 fsType:string#3? pool:string#4?=rbd user:string#5?=admin
  keyring:string#6?=/etc/ceph/keyring secretRef:LocalObjectReference#7? readOnly:boolean#8?
RBDPersistentVolumeSource monitors:[]string#1@atomic image:string#2 fsType:string#3? pool:string#4?=rbd
  user:string#5?=admin keyring:string#6?=/etc/ceph/keyring secretRef:SecretReference#7? readOnly:boolean#8?
CinderVolumeSource volumeID:string#1 fsType:string#2? readOnly:boolean#3? secretRef:LocalObjectReference#4?
CinderPersistentVolumeSource volumeID:string#1 fsType:string#2? readOnly:boolean#3? secretRef:SecretReference#4?
CephFSVolumeSource monitors:[]string#1@atomic path:string#2? user:string#3? secretFile:string#4?
  secretRef:LocalObjectReference#5? readOnly:boolean#6?
SecretReference name:string#1? namespace:string#2?
CephFSPersistentVolumeSource monitors:[]string#1@atomic path:string#2? user:string#3? secretFile:string#4?
  secretRef:SecretReference#5? readOnly:boolean#6?
FlockerVolumeSource datasetName:string#1? datasetUUID:string#2?
GCEPersistentDiskVolumeSource pdName:string#1 fsType:string#2? partition:int32#3? readOnly:boolean#4?
QuobyteVolumeSource registry:string#1 volume:string#2 readOnly:boolean#3? user:string#4? group:string#5?
  tenant:string#6?
FlexPersistentVolumeSource driver:string#1 fsType:string#2? secretRef:SecretReference#3? readOnly:boolean#4?
  options:{}string#5?
FlexVolumeSource driver:string#1 fsType:string#2? secretRef:LocalObjectReference#3? readOnly:boolean#4?
  options:{}string#5?
AWSElasticBlockStoreVolumeSource volumeID:string#1 fsType:string#2? partition:int32#3? readOnly:boolean#4?
GitRepoVolumeSource repository:string#1 revision:string#2? directory:string#3?
SecretVolumeSource secretName:string#1? items:[]KeyToPath#2?@atomic defaultMode:int32#3?* optional:boolean#4?*
  defaultUser:int64#5?*
SecretProjection +LocalObjectReference#1 items:[]KeyToPath#2?@atomic optional:boolean#4?*
NFSVolumeSource server:string#1 path:string#2 readOnly:boolean#3?
ISCSIVolumeSource targetPortal:string#1 iqn:string#2 lun:int32#3 iscsiInterface:string#4?=default fsType:string#5?
  readOnly:boolean#6? portals:[]string#7?@atomic chapAuthDiscovery:boolean#8? chapAuthSession:boolean#11?
  secretRef:LocalObjectReference#10? initiatorName:string#12?*
ISCSIPersistentVolumeSource targetPortal:string#1 iqn:string#2 lun:int32#3 iscsiInterface:string#4?=default
  fsType:string#5? readOnly:boolean#6? portals:[]string#7?@atomic chapAuthDiscovery:boolean#8?
  chapAuthSession:boolean#11? secretRef:SecretReference#10? initiatorName:string#12?*
FCVolumeSource targetWWNs:[]string#1?@atomic lun:int32#2?* fsType:string#3? readOnly:boolean#4?
  wwids:[]string#5?@atomic
AzureFileVolumeSource secretName:string#1 shareName:string#2 readOnly:boolean#3?
AzureFilePersistentVolumeSource secretName:string#1 shareName:string#2 readOnly:boolean#3? secretNamespace:string#4~
VsphereVirtualDiskVolumeSource volumePath:string#1 fsType:string#2? storagePolicyName:string#3?
  storagePolicyID:string#4?
PhotonPersistentDiskVolumeSource pdID:string#1 fsType:string#2?
AzureDiskVolumeSource diskName:string#1 diskURI:string#2 cachingMode:string#3?*=ReadWrite|None|ReadOnly|ReadWrite
  fsType:string#4?*=ext4 readOnly:boolean#5?*=false kind:string#6?*=Shared|Shared|Dedicated|Managed
PortworxVolumeSource volumeID:string#1 fsType:string#2? readOnly:boolean#3?
ScaleIOVolumeSource gateway:string#1 system:string#2 secretRef:LocalObjectReference#3 sslEnabled:boolean#4?
  protectionDomain:string#5? storagePool:string#6? storageMode:string#7?=ThinProvisioned volumeName:string#8?
  fsType:string#9?=xfs readOnly:boolean#10?
ScaleIOPersistentVolumeSource gateway:string#1 system:string#2 secretRef:SecretReference#3 sslEnabled:boolean#4?
  protectionDomain:string#5? storagePool:string#6? storageMode:string#7?=ThinProvisioned volumeName:string#8?
  fsType:string#9?=xfs readOnly:boolean#10?
StorageOSVolumeSource volumeName:string#1? volumeNamespace:string#2? fsType:string#3? readOnly:boolean#4?
  secretRef:LocalObjectReference#5?
StorageOSPersistentVolumeSource volumeName:string#1? volumeNamespace:string#2? fsType:string#3? readOnly:boolean#4?
  secretRef:ObjectReference#5?
ConfigMapVolumeSource +LocalObjectReference#1 items:[]KeyToPath#2?@atomic defaultMode:int32#3?* optional:boolean#4?*
  defaultUser:int64#5?*
ConfigMapProjection +LocalObjectReference#1 items:[]KeyToPath#2?@atomic optional:boolean#4?*
ServiceAccountTokenProjection audience:string#1? expirationSeconds:int64#2?* path:string#3 user:int64#4?*
ClusterTrustBundleProjection name:string#1?* signerName:string#2?* labelSelector:meta-v1.LabelSelector#3?
  optional:boolean#5?* path:string#4 user:int64#6?*
PodCertificateProjection signerName:string#1?! keyType:string#2?! maxExpirationSeconds:int32#3?*
  credentialBundlePath:string#4? keyPath:string#5? certificateChainPath:string#6? userAnnotations:{}string#7?
  user:int64#8?*
ProjectedVolumeSource sources:[]VolumeProjection#1~@atomic defaultMode:int32#2?* defaultUser:int64#3?*
VolumeProjection secret:SecretProjection#1? downwardAPI:DownwardAPIProjection#2? configMap:ConfigMapProjection#3?
  serviceAccountToken:ServiceAccountTokenProjection#4? clusterTrustBundle:ClusterTrustBundleProjection#5?
  podCertificate:PodCertificateProjection#6?
KeyToPath key:string#1 path:string#2 mode:int32#3?* user:int64#4?*
LocalVolumeSource path:string#1 fsType:string#2?*
CSIPersistentVolumeSource driver:string#1 volumeHandle:string#2 readOnly:boolean#3? fsType:string#4?
  volumeAttributes:{}string#5? controllerPublishSecretRef:SecretReference#6? nodeStageSecretRef:SecretReference#7?
  nodePublishSecretRef:SecretReference#8? controllerExpandSecretRef:SecretReference#9?
  nodeExpandSecretRef:SecretReference#10?
CSIVolumeSource driver:string#1 readOnly:boolean#2?* fsType:string#3?* volumeAttributes:{}string#4?
  nodePublishSecretRef:LocalObjectReference#5?
EphemeralVolumeSource volumeClaimTemplate:PersistentVolumeClaimTemplate#1?
PersistentVolumeClaimTemplate metadata:meta-v1.ObjectMeta#1?& spec:PersistentVolumeClaimSpec#2&
ContainerPort name:string#1? hostPort:int32#2? containerPort:int32#3 protocol:string#4?=TCP|TCP|UDP|SCTP
  hostIP:string#5?
VolumeMount name:string#1 readOnly:boolean#2? recursiveReadOnly:string#7?*|Disabled|IfPossible|Enabled
  mountPath:string#3 subPath:string#4? mountPropagation:string#5?*|None|HostToContainer|Bidirectional
  subPathExpr:string#6? bindMountOptions:[]string#8?@atomic
VolumeDevice name:string#1 devicePath:string#2
EnvVar name:string#1 value:string#2? valueFrom:EnvVarSource#3?
EnvVarSource fieldRef:ObjectFieldSelector#1? resourceFieldRef:ResourceFieldSelector#2?
  configMapKeyRef:ConfigMapKeySelector#3? secretKeyRef:SecretKeySelector#4? fileKeyRef:FileKeySelector#5?
FileKeySelector volumeName:string#1 path:string#2 key:string#3 optional:boolean#4?*=false
ObjectFieldSelector apiVersion:string#1? fieldPath:string#2
ResourceFieldSelector containerName:string#1? resource:string#2 divisor:Quantity#3?&
ConfigMapKeySelector +LocalObjectReference#1 key:string#2 optional:boolean#3?*
SecretKeySelector +LocalObjectReference#1 key:string#2 optional:boolean#3?*
EnvFromSource prefix:string#1? configMapRef:ConfigMapEnvSource#2? secretRef:SecretEnvSource#3?
ConfigMapEnvSource +LocalObjectReference#1 optional:boolean#2?*
SecretEnvSource +LocalObjectReference#1 optional:boolean#2?*
HTTPHeader name:string#1 value:string#2
HTTPGetAction path:string#1? port:IntOrString#2& host:string#3? scheme:string#4?|HTTP|HTTPS
  httpHeaders:[]HTTPHeader#5?@atomic protocol:string#6?*
TCPSocketAction port:IntOrString#1& host:string#2?
GRPCAction port:int32#1 service:string#2~="" mode:string#3?*
ExecAction command:[]string#1?@atomic
SleepAction seconds:int64#1
Probe +ProbeHandler#1 initialDelaySeconds:int32#2? timeoutSeconds:int32#3? periodSeconds:int32#4?
  successThreshold:int32#5? failureThreshold:int32#6? terminationGracePeriodSeconds:int64#7?*
ContainerResizePolicy
  resourceName:string#1|cpu|memory|storage|ephemeral-storage|pods|services|replicationcontrollers|resourcequotas|secrets|configmaps|persistentvolumeclaims|services.nodeports|services.loadbalancers|requests.cpu|requests.memory|requests.storage|requests.ephemeral-storage|limits.cpu|limits.memory|limits.ephemeral-storage
  restartPolicy:string#2|NotRequired|RestartContainer
Capabilities add:[]string#1?@atomic drop:[]string#2?@atomic
ResourceRequirements limits:{}Quantity#1? requests:{}Quantity#2? claims:[]ResourceClaim#3?@map(name)
VolumeResourceRequirements limits:{}Quantity#1? requests:{}Quantity#2?
ResourceClaim name:string#1 request:string#2?
Container name:string#1 image:string#2? command:[]string#3?@atomic args:[]string#4?@atomic workingDir:string#5?
  ports:[]ContainerPort#6?@map(containerPort,protocol)^merge:containerPort envFrom:[]EnvFromSource#19?@atomic
  env:[]EnvVar#7?@map(name)^merge:name resources:ResourceRequirements#8?&
  resizePolicy:[]ContainerResizePolicy#23?@atomic restartPolicy:string#24?*|Always|Never|OnFailure
  restartPolicyRules:[]ContainerRestartRule#25?@atomic volumeMounts:[]VolumeMount#9?@map(mountPath)^merge:mountPath
  volumeDevices:[]VolumeDevice#21?@map(devicePath)^merge:devicePath livenessProbe:Probe#10? readinessProbe:Probe#11?
  startupProbe:Probe#22? lifecycle:Lifecycle#12? terminationMessagePath:string#13?
  terminationMessagePolicy:string#20?|File|FallbackToLogsOnError imagePullPolicy:string#14?|Always|Never|IfNotPresent
  securityContext:SecurityContext#15? hostCgroupNamespace:boolean#26?* stdin:boolean#16? stdinOnce:boolean#17?
  tty:boolean#18?
ProbeHandler exec:ExecAction#1? httpGet:HTTPGetAction#2? tcpSocket:TCPSocketAction#3? grpc:GRPCAction#4?
LifecycleHandler exec:ExecAction#1? httpGet:HTTPGetAction#2? tcpSocket:TCPSocketAction#3? sleep:SleepAction#4?
Lifecycle postStart:LifecycleHandler#1? preStop:LifecycleHandler#2?
  stopSignal:string#3?*|SIGABRT|SIGALRM|SIGBUS|SIGCHLD|SIGCLD|SIGCONT|SIGFPE|SIGHUP|SIGILL|SIGINT|SIGIO|SIGIOT|SIGKILL|SIGPIPE|SIGPOLL|SIGPROF|SIGPWR|SIGQUIT|SIGSEGV|SIGSTKFLT|SIGSTOP|SIGSYS|SIGTERM|SIGTRAP|SIGTSTP|SIGTTIN|SIGTTOU|SIGURG|SIGUSR1|SIGUSR2|SIGVTALRM|SIGWINCH|SIGXCPU|SIGXFSZ|SIGRTMIN|SIGRTMIN+1|SIGRTMIN+2|SIGRTMIN+3|SIGRTMIN+4|SIGRTMIN+5|SIGRTMIN+6|SIGRTMIN+7|SIGRTMIN+8|SIGRTMIN+9|SIGRTMIN+10|SIGRTMIN+11|SIGRTMIN+12|SIGRTMIN+13|SIGRTMIN+14|SIGRTMIN+15|SIGRTMAX-14|SIGRTMAX-13|SIGRTMAX-12|SIGRTMAX-11|SIGRTMAX-10|SIGRTMAX-9|SIGRTMAX-8|SIGRTMAX-7|SIGRTMAX-6|SIGRTMAX-5|SIGRTMAX-4|SIGRTMAX-3|SIGRTMAX-2|SIGRTMAX-1|SIGRTMAX
ContainerStateWaiting reason:string#1? message:string#2?
ContainerStateRunning startedAt:Time#1?&
ContainerStateTerminated exitCode:int32#1 signal:int32#2? reason:string#3? message:string#4? startedAt:Time#5?&
  finishedAt:Time#6?& containerID:string#7?
ContainerState waiting:ContainerStateWaiting#1? running:ContainerStateRunning#2?
  terminated:ContainerStateTerminated#3?
ContainerStatus name:string#1 state:ContainerState#2?& lastState:ContainerState#3?& ready:boolean#4 restartCount:int32#5
  image:string#6 imageID:string#7 containerID:string#8? started:boolean#9?* allocatedResources:{}Quantity#10?
  resources:ResourceRequirements#11? volumeMounts:[]VolumeMountStatus#12?@map(mountPath)^merge:mountPath
  user:ContainerUser#13? allocatedResourcesStatus:[]ResourceStatus#14?@map(name)^merge:name
  stopSignal:string#15?*|SIGABRT|SIGALRM|SIGBUS|SIGCHLD|SIGCLD|SIGCONT|SIGFPE|SIGHUP|SIGILL|SIGINT|SIGIO|SIGIOT|SIGKILL|SIGPIPE|SIGPOLL|SIGPROF|SIGPWR|SIGQUIT|SIGSEGV|SIGSTKFLT|SIGSTOP|SIGSYS|SIGTERM|SIGTRAP|SIGTSTP|SIGTTIN|SIGTTOU|SIGURG|SIGUSR1|SIGUSR2|SIGVTALRM|SIGWINCH|SIGXCPU|SIGXFSZ|SIGRTMIN|SIGRTMIN+1|SIGRTMIN+2|SIGRTMIN+3|SIGRTMIN+4|SIGRTMIN+5|SIGRTMIN+6|SIGRTMIN+7|SIGRTMIN+8|SIGRTMIN+9|SIGRTMIN+10|SIGRTMIN+11|SIGRTMIN+12|SIGRTMIN+13|SIGRTMIN+14|SIGRTMIN+15|SIGRTMAX-14|SIGRTMAX-13|SIGRTMAX-12|SIGRTMAX-11|SIGRTMAX-10|SIGRTMAX-9|SIGRTMAX-8|SIGRTMAX-7|SIGRTMAX-6|SIGRTMAX-5|SIGRTMAX-4|SIGRTMAX-3|SIGRTMAX-2|SIGRTMAX-1|SIGRTMAX
ResourceStatus name:string#1 resources:[]ResourceHealth#2?@map(resourceID)
ResourceHealth resourceID:string#1 health:string#2?|Healthy|Unhealthy|Unknown message:string#6?*
ContainerUser linux:LinuxContainerUser#1?
LinuxContainerUser uid:int64#1 gid:int64#2 supplementalGroups:[]int64#3?@atomic
PodCondition type:string#1 observedGeneration:int64#7? status:string#2|True|False|Unknown lastProbeTime:Time#3?&
  lastTransitionTime:Time#4?& reason:string#5? message:string#6?
VolumeMountStatus name:string#1 mountPath:string#2 readOnly:boolean#3?
  recursiveReadOnly:string#4?*|Disabled|IfPossible|Enabled volumeStatus:VolumeStatus#5?
VolumeStatus image:ImageVolumeStatus#1?
ImageVolumeStatus imageRef:string#1?!
ContainerRestartRule action:string#1?!|Restart|RestartAllContainers exitCodes:ContainerRestartRuleOnExitCodes#2?
ContainerRestartRuleOnExitCodes operator:string#1?!|In|NotIn values:[]int32#2?@set
NodeSelector nodeSelectorTerms:[]NodeSelectorTerm#1@atomic
NodeSelectorTerm matchExpressions:[]NodeSelectorRequirement#1?@atomic matchFields:[]NodeSelectorRequirement#2?@atomic
NodeSelectorRequirement key:string#1 operator:string#2|In|NotIn|Exists|DoesNotExist|Gt|Lt values:[]string#3?@atomic
TopologySelectorTerm matchLabelExpressions:[]TopologySelectorLabelRequirement#1?@atomic
TopologySelectorLabelRequirement key:string#1 values:[]string#2@atomic
Affinity nodeAffinity:NodeAffinity#1? podAffinity:PodAffinity#2? podAntiAffinity:PodAntiAffinity#3?
PodAffinity requiredDuringSchedulingIgnoredDuringExecution:[]PodAffinityTerm#1?@atomic
  preferredDuringSchedulingIgnoredDuringExecution:[]WeightedPodAffinityTerm#2?@atomic
PodAntiAffinity requiredDuringSchedulingIgnoredDuringExecution:[]PodAffinityTerm#1?@atomic
  preferredDuringSchedulingIgnoredDuringExecution:[]WeightedPodAffinityTerm#2?@atomic
WeightedPodAffinityTerm weight:int32#1 podAffinityTerm:PodAffinityTerm#2&
PodAffinityTerm labelSelector:meta-v1.LabelSelector#1? namespaces:[]string#2?@atomic topologyKey:string#3
  namespaceSelector:meta-v1.LabelSelector#4? matchLabelKeys:[]string#5?@atomic mismatchLabelKeys:[]string#6?@atomic
NodeAffinity requiredDuringSchedulingIgnoredDuringExecution:NodeSelector#1?
  preferredDuringSchedulingIgnoredDuringExecution:[]PreferredSchedulingTerm#2?@atomic
PreferredSchedulingTerm weight:int32#1 preference:NodeSelectorTerm#2&
Taint key:string#1 value:string#2? effect:string#3|NoSchedule|PreferNoSchedule|NoExecute timeAdded:Time#4?*
Toleration key:string#1? operator:string#2?|Exists|Equal|Lt|Gt value:string#3?
  effect:string#4?|NoSchedule|PreferNoSchedule|NoExecute tolerationSeconds:int64#5?*
PodReadinessGate
  conditionType:string#1|ContainersReady|Initialized|Ready|PodScheduled|DisruptionTarget|PodReadyToStartContainers|PodResizePending|PodResizeInProgress|AllContainersRestarting
PodSpec volumes:[]Volume#1?@map(name)^merge,retainKeys:name initContainers:[]Container#20?@map(name)^merge:name
  containers:[]Container#2@map(name)^merge:name ephemeralContainers:[]EphemeralContainer#34?@map(name)^merge:name
  restartPolicy:string#3?|Always|OnFailure|Never terminationGracePeriodSeconds:int64#4?* activeDeadlineSeconds:int64#5?*
  dnsPolicy:string#6?|ClusterFirstWithHostNet|ClusterFirst|Default|None nodeSelector:{}string#7?@atomic
  serviceAccountName:string#8? serviceAccount:string#9? automountServiceAccountToken:boolean#21?* nodeName:string#10?
  hostNetwork:boolean#11? hostPID:boolean#12? hostIPC:boolean#13? shareProcessNamespace:boolean#27?*
  securityContext:PodSecurityContext#14? imagePullSecrets:[]LocalObjectReference#15?@map(name)^merge:name
  hostname:string#16? subdomain:string#17? affinity:Affinity#18? schedulerName:string#19?
  tolerations:[]Toleration#22?@atomic hostAliases:[]HostAlias#23?@map(ip)^merge:ip priorityClassName:string#24?
  priority:int32#25?* dnsConfig:PodDNSConfig#26? readinessGates:[]PodReadinessGate#28?@atomic
  runtimeClassName:string#29?* enableServiceLinks:boolean#30?* preemptionPolicy:string#31?*|PreemptLowerPriority|Never
  overhead:{}Quantity#32?
  topologySpreadConstraints:[]TopologySpreadConstraint#33?@map(topologyKey,whenUnsatisfiable)^merge:topologyKey
  setHostnameAsFQDN:boolean#35?* os:PodOS#36? hostUsers:boolean#37?*
  schedulingGates:[]PodSchedulingGate#38?@map(name)^merge:name
  resourceClaims:[]PodResourceClaim#39?@map(name)^merge,retainKeys:name resources:ResourceRequirements#40?
  hostnameOverride:string#41?* schedulingGroup:PodSchedulingGroup#43?
  evictionResponders:[]EvictionResponder#44?@map(name)^merge:name podNetwork:string#45?*
PodResourceClaim name:string#1 resourceClaimName:string#3?* resourceClaimTemplateName:string#4?*
PodResourceClaimStatus name:string#1 resourceClaimName:string#2?*
PodExtendedResourceClaimStatus requestMappings:[]ContainerExtendedResourceRequest#1@atomic resourceClaimName:string#2
ContainerExtendedResourceRequest containerName:string#1 resourceName:string#2 requestName:string#3
PodOS name:string#1
PodSchedulingGate name:string#1
PodSchedulingGroup podGroupName:string#1?*
TopologySpreadConstraint maxSkew:int32#1 topologyKey:string#2 whenUnsatisfiable:string#3|DoNotSchedule|ScheduleAnyway
  labelSelector:meta-v1.LabelSelector#4? minDomains:int32#5?* nodeAffinityPolicy:string#6?*|Ignore|Honor
  nodeTaintsPolicy:string#7?*|Ignore|Honor matchLabelKeys:[]string#8?@atomic
HostAlias ip:string#1 hostnames:[]string#2?@atomic
PodSecurityContext seLinuxOptions:SELinuxOptions#1? windowsOptions:WindowsSecurityContextOptions#8?
  runAsUser:int64#2?* runAsGroup:int64#6?* runAsNonRoot:boolean#3?* supplementalGroups:[]int64#4?@atomic
  supplementalGroupsPolicy:string#12?*|Merge|Strict fsGroup:int64#5?* sysctls:[]Sysctl#7?@atomic
  fsGroupChangePolicy:string#9?*|OnRootMismatch|Always seccompProfile:SeccompProfile#10?
  appArmorProfile:AppArmorProfile#11? seLinuxChangePolicy:string#13?*|Recursive|MountOption
SeccompProfile type:string#1|Unconfined|RuntimeDefault|Localhost localhostProfile:string#2?* oci:SecurityProfileOCI#3?
AppArmorProfile type:string#1|Unconfined|RuntimeDefault|Localhost localhostProfile:string#2?*
PodDNSConfig nameservers:[]string#1?@atomic searches:[]string#2?@atomic options:[]PodDNSConfigOption#3?@atomic
PodDNSConfigOption name:string#1? value:string#2?*
PodIP ip:string#1
HostIP ip:string#1
EphemeralContainerCommon name:string#1 image:string#2? command:[]string#3?@atomic args:[]string#4?@atomic
  workingDir:string#5? ports:[]ContainerPort#6?@map(containerPort,protocol)^merge:containerPort
  envFrom:[]EnvFromSource#19?@atomic env:[]EnvVar#7?@map(name)^merge:name resources:ResourceRequirements#8?&
  resizePolicy:[]ContainerResizePolicy#23?@atomic restartPolicy:string#24?*|Always|Never|OnFailure
  restartPolicyRules:[]ContainerRestartRule#25?@atomic volumeMounts:[]VolumeMount#9?@map(mountPath)^merge:mountPath
  volumeDevices:[]VolumeDevice#21?@map(devicePath)^merge:devicePath livenessProbe:Probe#10? readinessProbe:Probe#11?
  startupProbe:Probe#22? lifecycle:Lifecycle#12? terminationMessagePath:string#13?
  terminationMessagePolicy:string#20?|File|FallbackToLogsOnError imagePullPolicy:string#14?|Always|Never|IfNotPresent
  securityContext:SecurityContext#15? hostCgroupNamespace:boolean#26?* stdin:boolean#16? stdinOnce:boolean#17?
  tty:boolean#18?
EphemeralContainer +EphemeralContainerCommon#1 targetContainerName:string#2?
PodStatus observedGeneration:int64#17? phase:string#1?|Pending|Running|Succeeded|Failed|Unknown
  conditions:[]PodCondition#2?@map(type)^merge:type message:string#3? reason:string#4? nominatedNodeName:string#11?
  hostIP:string#5? hostIPs:[]HostIP#16?@atomic^merge:ip podIP:string#6? podIPs:[]PodIP#12?@map(ip)^merge:ip
  startTime:Time#7?* initContainerStatuses:[]ContainerStatus#10?@atomic containerStatuses:[]ContainerStatus#8?@atomic
  qosClass:string#9?|Guaranteed|Burstable|BestEffort ephemeralContainerStatuses:[]ContainerStatus#13?@atomic
  resize:string#14?|InProgress|Deferred|Infeasible
  resourceClaimStatuses:[]PodResourceClaimStatus#15?@map(name)^merge,retainKeys:name
  extendedResourceClaimStatus:PodExtendedResourceClaimStatus#18? allocatedResources:{}Quantity#19?
  resources:ResourceRequirements#20? extraNodeAllocatableResources:[]ExtraNodeAllocatableResource#24?@atomic
  volumeStatuses:[]PodVolumeStatus#23?@map(name)^merge:name
  nodeAllocatableResourceClaimStatuses:[]NodeAllocatableResourceClaimStatus#21?@map(resourceClaimName)^merge:resourceClaimName
  volumeHealth:[]PodVolumeHealth#22?@atomic
PodStatusResult +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& status:PodStatus#2?&
Pod +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:PodSpec#2?& status:PodStatus#3?&
PodList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Pod#2
PodTemplateSpec metadata:meta-v1.ObjectMeta#1?& spec:PodSpec#2?&
PodTemplate +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& template:PodTemplateSpec#2?&
PodTemplateList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]PodTemplate#2
ReplicationControllerSpec replicas:int32#1?*=1 minReadySeconds:int32#4?=0 selector:{}string#2?@atomic
  template:PodTemplateSpec#3?
ReplicationControllerStatus replicas:int32#1 fullyLabeledReplicas:int32#2? readyReplicas:int32#4?
  availableReplicas:int32#5? observedGeneration:int64#3?
  conditions:[]ReplicationControllerCondition#6?@map(type)^merge:type
ReplicationControllerCondition type:string#1 status:string#2|True|False|Unknown lastTransitionTime:Time#3?&
  reason:string#4? message:string#5?
ReplicationController +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:ReplicationControllerSpec#2?&
  status:ReplicationControllerStatus#3?&
ReplicationControllerList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]ReplicationController#2
SessionAffinityConfig clientIP:ClientIPConfig#1?
ClientIPConfig timeoutSeconds:int32#1?*
ServiceStatus loadBalancer:LoadBalancerStatus#1?& conditions:[]meta-v1.Condition#2?@map(type)^merge:type
LoadBalancerStatus ingress:[]LoadBalancerIngress#1?@atomic
LoadBalancerIngress ip:string#1? hostname:string#2? ipMode:string#3?*|VIP|Proxy ports:[]PortStatus#4?@atomic
ServiceSpec ports:[]ServicePort#1?@map(port,protocol)^merge:port selector:{}string#2?@atomic clusterIP:string#3?
  clusterIPs:[]string#18?@atomic type:string#4?|ClusterIP|NodePort|LoadBalancer|ExternalName
  externalIPs:[]string#5?@atomic sessionAffinity:string#7?|ClientIP|None loadBalancerIP:string#8?
  loadBalancerSourceRanges:[]string#9?@atomic externalName:string#10? externalTrafficPolicy:string#11?|Cluster|Local
  healthCheckNodePort:int32#12? publishNotReadyAddresses:boolean#13? sessionAffinityConfig:SessionAffinityConfig#14?
  ipFamilies:[]string#19?@atomic|IPv4|IPv6|"" ipFamilyPolicy:string#17?*|SingleStack|PreferDualStack|RequireDualStack
  allocateLoadBalancerNodePorts:boolean#20?* loadBalancerClass:string#21?*
  internalTrafficPolicy:string#22?*|Cluster|Local trafficDistribution:string#23?*
ServicePort name:string#1? protocol:string#2?=TCP|TCP|UDP|SCTP appProtocol:string#6?* port:int32#3
  targetPort:IntOrString#4?& nodePort:int32#5?
Service +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:ServiceSpec#2?& status:ServiceStatus#3?&
ServiceList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Service#2
ServiceAccount +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& secrets:[]ObjectReference#2?@map(name)^merge:name
  imagePullSecrets:[]LocalObjectReference#3?@atomic automountServiceAccountToken:boolean#4?*
ServiceAccountList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]ServiceAccount#2
Endpoints +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& subsets:[]EndpointSubset#2?@atomic
EndpointSubset addresses:[]EndpointAddress#1?@atomic notReadyAddresses:[]EndpointAddress#2?@atomic
  ports:[]EndpointPort#3?@atomic
EndpointAddress ip:string#1 hostname:string#3? nodeName:string#4?* targetRef:ObjectReference#2?
EndpointPort name:string#1? port:int32#2 protocol:string#3?|TCP|UDP|SCTP appProtocol:string#4?*
EndpointsList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Endpoints#2
NodeSpec podCIDR:string#1? podCIDRs:[]string#7?@set^merge providerID:string#3? unschedulable:boolean#4?
  taints:[]Taint#5?@atomic configSource:NodeConfigSource#6? externalID:string#2?
  podPreemptionPolicy:NodePodPreemptionPolicy#8?
NodeConfigSource configMap:ConfigMapNodeConfigSource#2?
ConfigMapNodeConfigSource namespace:string#1 name:string#2 uid:string#3? resourceVersion:string#4?
  kubeletConfigKey:string#5
DaemonEndpoint Port:int32#1
NodeDaemonEndpoints kubeletEndpoint:DaemonEndpoint#1?&
NodeRuntimeHandlerFeatures recursiveReadOnlyMounts:boolean#1?* userNamespaces:boolean#2?* cgroupNamespaces:boolean#3?*
NodeRuntimeHandler name:string#1~ features:NodeRuntimeHandlerFeatures#2?
NodeFeatures supplementalGroupsPolicy:boolean#1?*
NodeSystemInfo machineID:string#1 systemUUID:string#2 bootID:string#3 kernelVersion:string#4 osImage:string#5
  containerRuntimeVersion:string#6 kubeletVersion:string#7 kubeProxyVersion:string#8 operatingSystem:string#9
  architecture:string#10 swap:NodeSwapStatus#11? runningInUserNamespace:boolean#12?*
NodeSwapStatus capacity:int64#1?*
NodeConfigStatus assigned:NodeConfigSource#1? active:NodeConfigSource#2? lastKnownGood:NodeConfigSource#3?
  error:string#4?
NodeStatus capacity:{}Quantity#1? allocatable:{}Quantity#2? phase:string#3?|Pending|Running|Terminated
  conditions:[]NodeCondition#4?@map(type)^merge:type addresses:[]NodeAddress#5?@map(type)^merge:type
  daemonEndpoints:NodeDaemonEndpoints#6?& nodeInfo:NodeSystemInfo#7?& images:[]ContainerImage#8?@atomic
  volumesInUse:[]string#9?@atomic volumesAttached:[]AttachedVolume#10?@atomic config:NodeConfigStatus#11?
  runtimeHandlers:[]NodeRuntimeHandler#12?@atomic features:NodeFeatures#13? declaredFeatures:[]string#14?@atomic
AttachedVolume name:string#1 devicePath:string#2
ContainerImage names:[]string#1~@atomic sizeBytes:int64#2?
NodeCondition type:string#1 status:string#2|True|False|Unknown lastHeartbeatTime:Time#3?& lastTransitionTime:Time#4?&
  reason:string#5? message:string#6?
NodeAddress type:string#1|Hostname|InternalIP|ExternalIP|InternalDNS|ExternalDNS address:string#2
Node +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:NodeSpec#2?& status:NodeStatus#3?&
NodeList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Node#2
NamespaceSpec finalizers:[]string#1?@atomic|kubernetes
NamespaceStatus phase:string#1?|Active|Terminating conditions:[]NamespaceCondition#2?@map(type)^merge:type
NamespaceCondition type:string#1 status:string#2|True|False|Unknown lastTransitionTime:Time#4?& reason:string#5?
  message:string#6?
Namespace +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:NamespaceSpec#2?& status:NamespaceStatus#3?&
NamespaceList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Namespace#2
Binding +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& target:ObjectReference#2&
PodLogOptions +meta-v1.TypeMeta#0 container:string#1? follow:boolean#2? previous:boolean#3? sinceSeconds:int64#4?*
  sinceTime:Time#5?* timestamps:boolean#6? tailLines:int64#7?* limitBytes:int64#8?*
  insecureSkipTLSVerifyBackend:boolean#9? stream:string#10?*
PodAttachOptions +meta-v1.TypeMeta#0 stdin:boolean#1? stdout:boolean#2? stderr:boolean#3? tty:boolean#4?
  container:string#5?
PodExecOptions +meta-v1.TypeMeta#0 stdin:boolean#1? stdout:boolean#2? stderr:boolean#3? tty:boolean#4?
  container:string#5? command:[]string#6@atomic
PodPortForwardOptions +meta-v1.TypeMeta#0 ports:[]int32#1?@atomic
PodProxyOptions +meta-v1.TypeMeta#0 path:string#1?
NodeProxyOptions +meta-v1.TypeMeta#0 path:string#1?
ServiceProxyOptions +meta-v1.TypeMeta#0 path:string#1?
ObjectReference kind:string#1? namespace:string#2? name:string#3? uid:string#4? apiVersion:string#5?
  resourceVersion:string#6? fieldPath:string#7?
LocalObjectReference name:string#1?=""
TypedLocalObjectReference apiGroup:string#1~ kind:string#2 name:string#3
SerializedReference +meta-v1.TypeMeta#0 reference:ObjectReference#1?&
EventSource component:string#1? host:string#2?
Event +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1& involvedObject:ObjectReference#2& reason:string#3?
  message:string#4? source:EventSource#5?& firstTimestamp:Time#6?& lastTimestamp:Time#7?& count:int32#8? type:string#9?
  eventTime:MicroTime#10?& series:EventSeries#11? action:string#12? related:ObjectReference#13?
  reportingComponent:string#14~ reportingInstance:string#15~
EventSeries count:int32#1? lastObservedTime:MicroTime#2?&
EventList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Event#2
LimitRangeItem type:string#1|Pod|Container|PersistentVolumeClaim max:{}Quantity#2? min:{}Quantity#3?
  default:{}Quantity#4? defaultRequest:{}Quantity#5? maxLimitRequestRatio:{}Quantity#6?
LimitRangeSpec limits:[]LimitRangeItem#1@atomic
LimitRange +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:LimitRangeSpec#2?&
LimitRangeList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]LimitRange#2
ResourceQuotaSpec hard:{}Quantity#1?
  scopes:[]string#2?@atomic|Terminating|NotTerminating|BestEffort|NotBestEffort|PriorityClass|CrossNamespacePodAffinity|VolumeAttributesClass
  scopeSelector:ScopeSelector#3?
ScopeSelector matchExpressions:[]ScopedResourceSelectorRequirement#1?@atomic
ScopedResourceSelectorRequirement
  scopeName:string#1|Terminating|NotTerminating|BestEffort|NotBestEffort|PriorityClass|CrossNamespacePodAffinity|VolumeAttributesClass
  operator:string#2|In|NotIn|Exists|DoesNotExist values:[]string#3?@atomic
ResourceQuotaStatus hard:{}Quantity#1? used:{}Quantity#2?
ResourceQuota +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:ResourceQuotaSpec#2?&
  status:ResourceQuotaStatus#3?&
ResourceQuotaList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]ResourceQuota#2
Secret +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& immutable:boolean#5?* data:{}bytes#2? stringData:{}string#4?
  type:string#3?
SecretList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Secret#2
ConfigMap +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& immutable:boolean#4?* data:{}string#2?
  binaryData:{}bytes#3?
ConfigMapList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]ConfigMap#2
ComponentCondition type:string#1 status:string#2|True|False|Unknown message:string#3? error:string#4?
ComponentStatus +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?&
  conditions:[]ComponentCondition#2?@map(type)^merge:type
ComponentStatusList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]ComponentStatus#2
DownwardAPIVolumeSource items:[]DownwardAPIVolumeFile#1?@atomic defaultMode:int32#2?* defaultUser:int64#3?*
DownwardAPIVolumeFile path:string#1 fieldRef:ObjectFieldSelector#2? resourceFieldRef:ResourceFieldSelector#3?
  mode:int32#4?* user:int64#5?*
DownwardAPIProjection items:[]DownwardAPIVolumeFile#1?@atomic
SecurityContext capabilities:Capabilities#1? privileged:boolean#2?* seLinuxOptions:SELinuxOptions#3?
  windowsOptions:WindowsSecurityContextOptions#10? runAsUser:int64#4?* runAsGroup:int64#8?* runAsNonRoot:boolean#5?*
  readOnlyRootFilesystem:boolean#6?* allowPrivilegeEscalation:boolean#7?* procMount:string#9?*|Default|Unmasked
  seccompProfile:SeccompProfile#11? appArmorProfile:AppArmorProfile#12? cgroupOptions:CgroupOptions#13?
SELinuxOptions user:string#1? role:string#2? type:string#3? level:string#4?
WindowsSecurityContextOptions gmsaCredentialSpecName:string#1?* gmsaCredentialSpec:string#2?* runAsUserName:string#3?*
  hostProcess:boolean#4?*
RangeAllocation +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& range:string#2 data:bytes#3
Sysctl name:string#1 value:string#2
PortStatus port:int32#1 protocol:string#2|TCP|UDP|SCTP error:string#3?*
ImageVolumeSource reference:string#1? pullPolicy:string#2?|Always|Never|IfNotPresent
NodeAllocatableResourceClaimStatus resourceClaimName:string#1 containers:[]string#2?@set
  mapping:[]NodeAllocatableMappedResources#4?@map(name)^merge:name
  overhead:[]NodeAllocatableOverheadResources#5?@map(name)^merge:name resources:{}Quantity#3?
NodeAllocatableMappedResources name:string#1 quantity:Quantity#2~*
NodeAllocatableOverheadResources name:string#1 perPod:Quantity#2?* perContainer:Quantity#3?*
NodePodPreemptionPolicy disableResizePreemption:[]string#1?@atomic
VolumeHealthStatus healthConditions:[]VolumeHealthCondition#1?@map(status) lastTransitionTime:Time#2?&
EvictionResponder name:string#1 priority:int32#2~*
PodVolumeHealth name:string#1 healthConditions:[]VolumeHealthCondition#2?@map(status)^merge:status
  lastTransitionTime:Time#3?&
VolumeHealthCondition status:string#1 reason:string#2 message:string#3?
ExtraNodeAllocatableResource containerName:string#1 requests:{}Quantity#2? limits:{}Quantity#3?
PodVolumeStatus name:string#1 healthStatus:VolumeHealthStatus#2? hostPhase:string#3?
SecurityProfileOCI ref:string#1 baseProfile:SecurityProfileOCIBase#2?
CgroupOptions mountMode:string#1?*
SecurityProfileOCIBase type:string#1 localhostProfile:string#2?*
`;
