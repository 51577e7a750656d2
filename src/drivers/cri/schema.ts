/**
 * The container runtime interface (CRI, runtime.v1), as far as the driver uses it: messages with their field numbers.
 * Enumerations are numbers here.
 */
import type { Calls, Messages } from '../system/messages.ts';

export const MESSAGES: Messages = {
  Empty: '',
  VersionRequest: 'version=1',
  VersionResponse: 'version=1 runtimeName=2 runtimeVersion=3 runtimeApiVersion=4',
  StatusRequest: 'verbose:bool=1',
  StatusResponse: 'status:RuntimeStatus=1 info{}=2 runtimeHandlers*:RuntimeHandler=3',
  RuntimeHandler: 'name=1 features:RuntimeFeatures=2',
  RuntimeFeatures: 'recursiveReadOnlyMounts:bool=1 userNamespaces:bool=2',
  RuntimeStatus: 'conditions*:RuntimeCondition=1',
  RuntimeCondition: 'type=1 status:bool=2 reason=3 message=4',
  Int64Value: 'value:int64=1',
  UInt64Value: 'value:uint64=1',
  NamespaceOption: 'network:int32=1 pid:int32=2 ipc:int32=3 targetId=4',
  SELinuxOption: 'user=1 role=2 type=3 level=4',
  SecurityProfile: 'profileType:int32=1 localhostRef=2',
  LinuxSandboxSecurityContext:
    'namespaceOptions:NamespaceOption=1 selinuxOptions:SELinuxOption=2 privileged:bool=6 seccomp:SecurityProfile=9',
  LinuxPodSandboxConfig: 'cgroupParent=1 securityContext:LinuxSandboxSecurityContext=2 sysctls{}=3',
  PodSandboxMetadata: 'name=1 uid=2 namespace=3 attempt:uint32=4',
  PodSandboxConfig:
    'metadata:PodSandboxMetadata=1 hostname=2 logDirectory=3 labels{}=6 annotations{}=7 linux:LinuxPodSandboxConfig=8',
  RunPodSandboxRequest: 'config:PodSandboxConfig=1 runtimeHandler=2',
  SandboxId: 'podSandboxId=1',
  SandboxStatusRequest: 'podSandboxId=1 verbose:bool=2',
  SandboxNetwork: 'ip=1',
  SandboxStatus:
    'id=1 metadata:PodSandboxMetadata=2 state:int32=3 createdAt:int64=4 network:SandboxNetwork=5 labels{}=7 annotations{}=8',
  SandboxStatusResponse: 'status:SandboxStatus=1 info{}=2',
  LabelFilter: 'podSandboxId=3 labelSelector{}=4',
  SandboxFilter: 'labelSelector{}=3',
  ListSandboxesRequest: 'filter:SandboxFilter=1',
  Sandbox: 'id=1 metadata:PodSandboxMetadata=2 state:int32=3 createdAt:int64=4 labels{}=5 annotations{}=6',
  ListSandboxesResponse: 'items*:Sandbox=1',
  ImageSpec: 'image=1',
  KeyValue: 'key=1 value=2',
  Mount:
    'containerPath=1 hostPath=2 readonly:bool=3 selinuxRelabel:bool=4 propagation:int32=5 recursiveReadOnly:bool=8',
  LinuxResources:
    'cpuPeriod:int64=1 cpuQuota:int64=2 cpuShares:int64=3 memoryLimitInBytes:int64=4 oomScoreAdj:int64=5 unified{}=9 memorySwapLimitInBytes:int64=10',
  Capability: 'addCapabilities*=1 dropCapabilities*=2',
  LinuxContainerSecurityContext:
    'capabilities:Capability=1 privileged:bool=2 namespaceOptions:NamespaceOption=3 selinuxOptions:SELinuxOption=4 runAsUser:Int64Value=5 runAsUsername=6 readonlyRootfs:bool=7 supplementalGroups*:int64=8 noNewPrivs:bool=11 runAsGroup:Int64Value=12 maskedPaths*=13 readonlyPaths*=14 seccomp:SecurityProfile=15 apparmor:SecurityProfile=16',
  LinuxContainerConfig: 'resources:LinuxResources=1 securityContext:LinuxContainerSecurityContext=2',
  ContainerMetadata: 'name=1 attempt:uint32=2',
  ContainerConfig:
    'metadata:ContainerMetadata=1 image:ImageSpec=2 command*=3 args*=4 workingDir=5 envs*:KeyValue=6 mounts*:Mount=7 devices*:Device=8 labels{}=9 annotations{}=10 logPath=11 stdin:bool=12 stdinOnce:bool=13 tty:bool=14 linux:LinuxContainerConfig=15 cdiDevices*:CdiDevice=17',
  CdiDevice: 'name=1',
  Device: 'containerPath=1 hostPath=2 permissions=3',
  CreateContainerRequest: 'podSandboxId=1 config:ContainerConfig=2 sandboxConfig:PodSandboxConfig=3',
  ContainerId: 'containerId=1',
  StopContainerRequest: 'containerId=1 timeout:int64=2',
  ListContainersRequest: 'filter:LabelFilter=1',
  Container: 'id=1 podSandboxId=2 imageRef=5 state:int32=6 labels{}=8 annotations{}=9',
  ListContainersResponse: 'containers*:Container=1',
  ContainerStatusRequest: 'containerId=1 verbose:bool=2',
  ContainerStatus:
    'id=1 metadata:ContainerMetadata=2 state:int32=3 createdAt:int64=4 startedAt:int64=5 finishedAt:int64=6 exitCode:int32=7 image:ImageSpec=8 imageRef=9 reason=10 message=11 labels{}=12 annotations{}=13 logPath=15',
  ContainerStatusResponse: 'status:ContainerStatus=1 info{}=2',
  UpdateResourcesRequest: 'containerId=1 linux:LinuxResources=2',
  ExecRequest: 'containerId=1 cmd*=2 tty:bool=3 stdin:bool=4 stdout:bool=5 stderr:bool=6',
  AttachRequest: 'containerId=1 stdin:bool=2 tty:bool=3 stdout:bool=4 stderr:bool=5',
  Url: 'url=1',
  CpuUsage: 'timestamp:int64=1 usageCoreNanoSeconds:UInt64Value=2',
  MemoryUsage: 'timestamp:int64=1 workingSetBytes:UInt64Value=2',
  FilesystemUsage: 'timestamp:int64=1 fsId:FilesystemIdentifier=2 usedBytes:UInt64Value=3',
  ContainerStats: 'cpu:CpuUsage=2 memory:MemoryUsage=3 writableLayer:FilesystemUsage=4',
  ContainerStatsResponse: 'stats:ContainerStats=1',
  ListImagesRequest: '',
  Image: 'id=1 repoTags*=2 repoDigests*=3 size:uint64=4 uid:Int64Value=5 username=6',
  ListImagesResponse: 'images*:Image=1',
  ImageRequest: 'image:ImageSpec=1',
  ImageStatusRequest: 'image:ImageSpec=1 verbose:bool=2',
  ImageStatusResponse: 'image:Image=1 info{}=2',
  AuthConfig: 'username=1 password=2',
  PullImageRequest: 'image:ImageSpec=1 auth:AuthConfig=2',
  PullImageResponse: 'imageRef=1',
  FilesystemIdentifier: 'mountpoint=1',
  ImageFsInfoResponse: 'imageFilesystems*:FilesystemUsage=1',
};

export const RUNTIME_CALLS: Calls = {
  Version: ['VersionRequest', 'VersionResponse'],
  Status: ['StatusRequest', 'StatusResponse'],
  RunPodSandbox: ['RunPodSandboxRequest', 'SandboxId'],
  StopPodSandbox: ['SandboxId', 'Empty'],
  RemovePodSandbox: ['SandboxId', 'Empty'],
  PodSandboxStatus: ['SandboxStatusRequest', 'SandboxStatusResponse'],
  ListPodSandbox: ['ListSandboxesRequest', 'ListSandboxesResponse'],
  CreateContainer: ['CreateContainerRequest', 'ContainerId'],
  StartContainer: ['ContainerId', 'Empty'],
  StopContainer: ['StopContainerRequest', 'Empty'],
  RemoveContainer: ['ContainerId', 'Empty'],
  ListContainers: ['ListContainersRequest', 'ListContainersResponse'],
  ContainerStatus: ['ContainerStatusRequest', 'ContainerStatusResponse'],
  UpdateContainerResources: ['UpdateResourcesRequest', 'Empty'],
  ReopenContainerLog: ['ContainerId', 'Empty'],
  Exec: ['ExecRequest', 'Url'],
  Attach: ['AttachRequest', 'Url'],
  ContainerStats: ['ContainerId', 'ContainerStatsResponse'],
};

export const IMAGE_CALLS: Calls = {
  ListImages: ['ListImagesRequest', 'ListImagesResponse'],
  ImageStatus: ['ImageStatusRequest', 'ImageStatusResponse'],
  PullImage: ['PullImageRequest', 'PullImageResponse'],
  RemoveImage: ['ImageRequest', 'Empty'],
  ImageFsInfo: ['Empty', 'ImageFsInfoResponse'],
};
