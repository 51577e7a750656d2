/**
 * The gRPC messages between a node and plug-ins, with their field numbers: registration (pluginregistration v1),
 * volumes (CSI 1.x) and devices (dra v1). The notation is that of system/messages.ts; enums are plain numbers.
 */
import {
  buildGrpcServices,
  type GrpcMethodSchemas,
  type ProtoMessageSchemas,
  type GrpcServiceDefinition,
} from '../system/messages.ts';

/**
 * The messages between a node and device plug-ins (deviceplugin v1beta1), and those for device monitoring programs
 * (podresources v1), in the notation of system/messages.ts.
 */
const DEVICE_PLUGINS = {
  messages: {
    Empty: '',
    Options: 'preStartRequired:bool=1 getPreferredAllocationAvailable:bool=2',
    RegisterRequest: 'version=1 endpoint=2 resourceName=3 options:Options=4',
    NumaNode: 'id:int64=1',
    Topology: 'nodes*:NumaNode=1',
    Device: 'id=1 health=2 topology:Topology=3',
    Devices: 'devices*:Device=1',
    Preference: 'available*=1 mustInclude*=2 size:int32=3',
    PreferenceRequest: 'containerRequests*:Preference=1',
    Ids: 'ids*=1',
    PreferenceResponse: 'containerResponses*:Ids=1',
    AllocateRequest: 'containerRequests*:Ids=1',
    Mount: 'containerPath=1 hostPath=2 readOnly:bool=3',
    DeviceNode: 'containerPath=1 hostPath=2 permissions=3',
    CdiDevice: 'name=1',
    Allocated: 'envs{}=1 mounts*:Mount=2 devices*:DeviceNode=3 annotations{}=4 cdiDevices*:CdiDevice=5',
    AllocateResponse: 'containerResponses*:Allocated=1',
  },
  services: {
    Registration: { Register: ['RegisterRequest', 'Empty'] },
    DevicePlugin: {
      GetDevicePluginOptions: ['Empty', 'Options'],
      ListAndWatch: ['Empty', 'Devices', 'stream'],
      GetPreferredAllocation: ['PreferenceRequest', 'PreferenceResponse'],
      Allocate: ['AllocateRequest', 'AllocateResponse'],
      PreStartContainer: ['Ids', 'Empty'],
    },
  },
} as const;

const POD_RESOURCES = {
  messages: {
    Empty: '',
    NumaNode: 'id:int64=1',
    Topology: 'nodes*:NumaNode=1',
    ContainerDevices: 'resourceName=1 deviceIds*=2 topology:Topology=3',
    ContainerResources: 'name=1 devices*:ContainerDevices=2',
    PodResources: 'name=1 namespace=2 containers*:ContainerResources=3',
    ListResponse: 'podResources*:PodResources=1',
    AllocatableResponse: 'devices*:ContainerDevices=1',
    GetRequest: 'podName=1 podNamespace=2',
    GetResponse: 'podResources:PodResources=1',
  },
  services: {
    PodResourcesLister: {
      List: ['Empty', 'ListResponse'],
      GetAllocatableResources: ['Empty', 'AllocatableResponse'],
      Get: ['GetRequest', 'GetResponse'],
    },
  },
} as const;

const REGISTRATION: ProtoMessageSchemas = {
  Empty: '',
  PluginInfo: 'type=1 name=2 endpoint=3 supportedVersions*=4',
  RegistrationStatus: 'pluginRegistered:bool=1 error=2',
};

const CSI: ProtoMessageSchemas = {
  Empty: '',
  GetPluginInfoResponse: 'name=1 vendorVersion=2',
  Kind: 'type:int32=1',
  PluginCapability: 'service:Kind=1 volumeExpansion:Kind=2',
  GetPluginCapabilitiesResponse: 'capabilities*:PluginCapability=1',
  RpcCapability: 'rpc:Kind=1',
  RpcCapabilities: 'capabilities*:RpcCapability=1',
  MountVolume: 'fsType=1 mountFlags*=2 volumeMountGroup=3',
  AccessMode: 'mode:int32=1',
  VolumeCapability: 'block:Empty=1 mount:MountVolume=2 accessMode:AccessMode=3',
  CapacityRange: 'requiredBytes:int64=1 limitBytes:int64=2',
  Topology: 'segments{}=1',
  TopologyRequirement: 'requisite*:Topology=1 preferred*:Topology=2',
  SnapshotSource: 'snapshotId=1',
  VolumeSource: 'volumeId=1',
  /** Exactly one of the two fields is set (a oneof). */
  VolumeContentSource: 'snapshot:SnapshotSource=1 volume:VolumeSource=2',
  CreateVolumeRequest:
    'name=1 capacityRange:CapacityRange=2 volumeCapabilities*:VolumeCapability=3 parameters{}=4 secrets{}=5 volumeContentSource:VolumeContentSource=6 accessibilityRequirements:TopologyRequirement=7',
  Volume:
    'capacityBytes:int64=1 volumeId=2 volumeContext{}=3 contentSource:VolumeContentSource=4 accessibleTopology*:Topology=5',
  CreateVolumeResponse: 'volume:Volume=1',
  ValidateVolumeCapabilitiesRequest: 'volumeId=1 volumeCapabilities*:VolumeCapability=3',
  Confirmed: 'volumeCapabilities*:VolumeCapability=2',
  ValidateVolumeCapabilitiesResponse: 'confirmed:Confirmed=1 message=2',
  DeleteVolumeRequest: 'volumeId=1 secrets{}=2',
  ControllerPublishVolumeRequest:
    'volumeId=1 nodeId=2 volumeCapability:VolumeCapability=3 readonly:bool=4 secrets{}=5 volumeContext{}=6',
  ControllerPublishVolumeResponse: 'publishContext{}=1',
  ControllerUnpublishVolumeRequest: 'volumeId=1 nodeId=2 secrets{}=3',
  ControllerExpandVolumeRequest:
    'volumeId=1 capacityRange:CapacityRange=2 secrets{}=3 volumeCapability:VolumeCapability=4',
  ControllerExpandVolumeResponse: 'capacityBytes:int64=1 nodeExpansionRequired:bool=2',
  Time: 'seconds:int64=1 nanos:int32=2',
  Snapshot: 'sizeBytes:int64=1 snapshotId=2 sourceVolumeId=3 creationTime:Time=4 readyToUse:bool=5',
  CreateSnapshotRequest: 'sourceVolumeId=1 name=2 secrets{}=3 parameters{}=4',
  CreateSnapshotResponse: 'snapshot:Snapshot=1',
  DeleteSnapshotRequest: 'snapshotId=1 secrets{}=2',
  ListSnapshotsRequest: 'maxEntries:int32=1 startingToken=2 sourceVolumeId=3 snapshotId=4 secrets{}=5',
  ListSnapshotsResponse: 'entries*:CreateSnapshotResponse=1 nextToken=2',
  NodeStageVolumeRequest:
    'volumeId=1 publishContext{}=2 stagingTargetPath=3 volumeCapability:VolumeCapability=4 secrets{}=5 volumeContext{}=6',
  NodeUnstageVolumeRequest: 'volumeId=1 stagingTargetPath=2',
  NodePublishVolumeRequest:
    'volumeId=1 publishContext{}=2 stagingTargetPath=3 targetPath=4 volumeCapability:VolumeCapability=5 readonly:bool=6 secrets{}=7 volumeContext{}=8',
  NodeUnpublishVolumeRequest: 'volumeId=1 targetPath=2',
  NodeExpandVolumeRequest:
    'volumeId=1 volumePath=2 capacityRange:CapacityRange=3 stagingTargetPath=4 volumeCapability:VolumeCapability=5 secrets{}=6',
  NodeExpandVolumeResponse: 'capacityBytes:int64=1',
  NodeGetInfoResponse: 'nodeId=1 maxVolumesPerNode:int64=2 accessibleTopology:Topology=3',
};

const DEVICES: ProtoMessageSchemas = {
  Claim: 'namespace=1 uid=2 name=3',
  ClaimsRequest: 'claims*:Claim=1',
  Device: 'requestNames*=1 poolName=2 deviceName=3 cdiDeviceIds*=4',
  Prepared: 'devices*:Device=1 error=2',
  PrepareResponse: 'claims{}:Prepared=1',
  Unprepared: 'error=1',
  UnprepareResponse: 'claims{}:Unprepared=1',
};

const IDENTITY: GrpcMethodSchemas = {
  GetPluginInfo: ['Empty', 'GetPluginInfoResponse'],
  GetPluginCapabilities: ['Empty', 'GetPluginCapabilitiesResponse'],
  // A response without the field `ready` means that the driver is ready.
  Probe: ['Empty', 'Empty'],
};
const CONTROLLER: GrpcMethodSchemas = {
  ControllerGetCapabilities: ['Empty', 'RpcCapabilities'],
  CreateVolume: ['CreateVolumeRequest', 'CreateVolumeResponse'],
  ValidateVolumeCapabilities: ['ValidateVolumeCapabilitiesRequest', 'ValidateVolumeCapabilitiesResponse'],
  DeleteVolume: ['DeleteVolumeRequest', 'Empty'],
  ControllerPublishVolume: ['ControllerPublishVolumeRequest', 'ControllerPublishVolumeResponse'],
  ControllerUnpublishVolume: ['ControllerUnpublishVolumeRequest', 'Empty'],
  ControllerExpandVolume: ['ControllerExpandVolumeRequest', 'ControllerExpandVolumeResponse'],
  CreateSnapshot: ['CreateSnapshotRequest', 'CreateSnapshotResponse'],
  DeleteSnapshot: ['DeleteSnapshotRequest', 'Empty'],
  ListSnapshots: ['ListSnapshotsRequest', 'ListSnapshotsResponse'],
};
const NODE: GrpcMethodSchemas = {
  NodeGetInfo: ['Empty', 'NodeGetInfoResponse'],
  NodeGetCapabilities: ['Empty', 'RpcCapabilities'],
  NodeStageVolume: ['NodeStageVolumeRequest', 'Empty'],
  NodeUnstageVolume: ['NodeUnstageVolumeRequest', 'Empty'],
  NodePublishVolume: ['NodePublishVolumeRequest', 'Empty'],
  NodeUnpublishVolume: ['NodeUnpublishVolumeRequest', 'Empty'],
  NodeExpandVolume: ['NodeExpandVolumeRequest', 'NodeExpandVolumeResponse'],
};

const DEVICE_PLUGIN: GrpcMethodSchemas = {
  NodePrepareResources: ['ClaimsRequest', 'PrepareResponse'],
  NodeUnprepareResources: ['ClaimsRequest', 'UnprepareResponse'],
};

/** The gRPC service definitions, keyed by full name such as `csi.v1.Node`. They work for both clients and servers. */
export const PLUGIN_SERVICES: Readonly<Record<string, GrpcServiceDefinition>> = {
  ...buildGrpcServices('k8s.io.kubelet.pkg.apis.dra.v1', DEVICES, { DRAPlugin: DEVICE_PLUGIN }),
  ...buildGrpcServices('pluginregistration', REGISTRATION, {
    Registration: {
      GetInfo: ['Empty', 'PluginInfo'],
      NotifyRegistrationStatus: ['RegistrationStatus', 'Empty'],
    },
  }),
  ...buildGrpcServices('v1beta1', DEVICE_PLUGINS.messages, DEVICE_PLUGINS.services),
  ...buildGrpcServices('v1', POD_RESOURCES.messages, POD_RESOURCES.services),
  // Older device monitoring programs use the same service under this package name.
  ...buildGrpcServices('v1alpha1', POD_RESOURCES.messages, POD_RESOURCES.services),
  ...buildGrpcServices('csi.v1', CSI, { Identity: IDENTITY, Controller: CONTROLLER, Node: NODE }),
};
