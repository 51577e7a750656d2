/**
 * What Kontiki does about each feature gate that is on by default in the Kubernetes that it serves. The types show a new
 * field, but not a gate that only changes behaviour, and the real control plane of the comparison is older.
 * docs/developers/following-kubernetes.md says when to add rows.
 */

/**
 * The gates that were turned on after the version of recording.json, by the descriptions of fields, and by Kubernetes'
 * changelog and manual from before the release. The list may be incomplete. Empty it when `version` is recorded.
 */
export const UNRECORDED_GATES: { readonly version: string; readonly names: readonly string[] } = {
  version: '1.38',
  names: [
    'AllocatorPoolBufferCap',
    'AtomicWriteVolumeUserFields',
    'ConsistentGetFromCache',
    'ContainerStopSignals',
    'CRIListStreaming',
    'DRAFractionalCapacityRange',
    'DRAListTypeAttributes',
    'InPlacePodVerticalScalingMemoryBackedVolumes',
    'InPlacePodVerticalScalingSchedulerPreemption',
    'KubeProxyNFTablesLocalhostNodePorts',
    'OpenAPIV2LazyBuild',
    'SchedulerPreQueueingHints',
    'ShardedListAndWatch',
    'WatchListClientConcurrentDecoding',
    'WindowsCPUAndMemoryAffinity',
  ],
};

/** Works as in Kubernetes. Each gate has the test of its feature, or the source file if no test is about it alone. */
export const WORKING_GATES: Readonly<Record<string, string>> = {
  AllowServiceExternalIPs: 'test/network/service-rules.test.ts',
  AtomicWriteVolumeUserFields: 'test/kubelet/volumes/file-users.test.ts',
  AuthorizePodWebsocketUpgradeCreatePermission: 'src/server/apiserver/upgrades.ts',
  ClearingNominatedNodeNameAfterBinding: 'src/server/registry/writes/binding.ts',
  ClusterTrustBundle: 'test/server/registry/trust-bundles.test.ts',
  ClusterTrustBundleProjection: 'test/server/registry/trust-bundles.test.ts',
  ContainerRestartRules: 'test/kubelet/pod-endings.test.ts',
  CRDValidationRatcheting: 'test/server/registry/ratchet.sim.test.ts',
  CustomResourceFieldSelectors: 'test/server/apiserver/custom-resources.test.ts',
  DeploymentReplicaSetTerminatingReplicas: 'test/actors/planners.test.ts',
  DRAAdminAccess: 'src/server/registry/device-rules.ts',
  DRADeviceTaintRules: 'test/actors/controllers/resource-claims.test.ts',
  DRADeviceTaints: 'test/actors/controllers/resource-claims.test.ts',
  DRAPartitionableDevices: 'test/actors/scheduler/devices/devices.test.ts',
  DRAPrioritizedList: 'test/actors/scheduler/devices/devices.test.ts',
  DRAResourceClaimDeviceStatus: 'test/server/registry/admission/resource-claim-status.test.ts',
  DRAResourceClaimGranularStatusAuthorization: 'test/server/registry/admission/resource-claim-status.test.ts',
  DynamicResourceAllocation: 'test/kubelet/claims.test.ts',
  EnvFiles: 'src/kubelet/spec/environment.ts',
  ExcludeAdmissionWebhookVirtualResources: 'src/server/registry/auth/reviews.ts',
  ExecProbeTimeout: 'test/kubelet/pod/probes.test.ts',
  GracefulNodeShutdown: 'test/kubelet/shutdown.test.ts',
  HostnameOverride: 'src/kubelet/spec/sandbox-spec.ts',
  HPAConfigurableTolerance: 'actors/autoscaler/replicas.ts',
  HPAGeneration: 'test/actors/controllers/autoscalers.test.ts',
  HPAScaleToZero: 'test/actors/controllers/autoscalers.test.ts',
  ImageVolume: 'test/e2e/pod-lives.ts',
  InPlacePodVerticalScaling: 'test/kubelet/pod/resize.test.ts',
  JobManagedBy: 'test/actors/controllers/jobs.test.ts',
  KubeletEnsureSecretPulledImages: 'test/base/ports/private-images.e2e.test.ts',
  KubeletFineGrainedAuthz: 'test/server/apiserver/kubelet/kubelet-server.test.ts',
  KubeletPodResourcesGet: 'test/kubelet/device-plugins/device-plugins.integration.test.ts',
  KubeletServiceAccountTokenForCredentialProviders: 'test/host/credential-providers.test.ts',
  MatchLabelKeysInPodAffinity: 'test/api/match-label-keys.test.ts',
  MatchLabelKeysInPodTopologySpread: 'test/api/match-label-keys.test.ts',
  MatchLabelKeysInPodTopologySpreadSelectorMerge: 'test/api/match-label-keys.test.ts',
  MaxUnavailableStatefulSet: 'test/actors/controllers/stateful-sets.test.ts',
  MutablePodResourcesForSuspendedJobs: 'test/api/kind-rules.test.ts',
  MutableSchedulingDirectivesForSuspendedJobs: 'test/api/kind-rules.test.ts',
  MutatingAdmissionPolicy: 'test/server/registry/admission/mutating-policies.test.ts',
  NodeInclusionPolicyInPodTopologySpread: 'test/actors/scheduler/place.test.ts',
  OpenAPIEnums: 'test/api/documents.test.ts',
  PersistentVolumeClaimUnusedSinceTime: 'test/actors/controllers/unused-claims.test.ts',
  PodDeletionCost: 'test/actors/planners.test.ts',
  PodLevelResources: 'src/server/registry/admission/pod-resources.ts',
  PodLevelResourcesFixKubeletQOSClass: 'src/api/pod-qos.ts',
  PodObservedGenerationTracking: 'src/kubelet/pod/status.ts',
  PodReadyToStartContainersCondition: 'test/kubelet/kubelet.test.ts',
  PodSchedulingReadiness: 'src/api/validation/fields/pod-updates.ts',
  PodTopologyLabelsAdmission: 'test/server/registry/quick-binding.test.ts',
  PortForwardWebsockets: 'test/server/apiserver/streams.integration.test.ts',
  PreferSameTrafficDistribution: 'test/actors/controllers/service.test.ts',
  ProcMountType: 'test/server/registry/admission/pod-security.test.ts',
  RecoverVolumeExpansionFailure: 'test/kubelet/csi.test.ts',
  RecursiveReadOnlyMounts: 'test/drivers/cri/cri.test.ts',
  RelaxedEnvironmentVariableValidation: 'test/compat/feature-gates/feature-gates.test.ts',
  RelaxedServiceNameValidation: 'test/compat/feature-gates/feature-gates.test.ts',
  RemoteRequestHeaderUID: 'src/server/registry/extensions/aggregation.ts',
  ServiceAccountNodeAudienceRestriction: 'test/kubernetes/rights/node.ts',
  ServiceAccountTokenJTI: 'test/server/registry/tokens.test.ts',
  ServiceAccountTokenNodeBinding: 'test/server/registry/tokens.test.ts',
  ServiceAccountTokenNodeBindingValidation: 'test/server/registry/tokens.test.ts',
  ServiceAccountTokenPodNodeInfo: 'test/server/registry/tokens.test.ts',
  StorageVersionMigrator: 'test/actors/controllers/storage-migrations.test.ts',
  StrictIPCIDRValidation: 'test/compat/feature-gates/feature-gates.test.ts',
  TokenRequestServiceAccountUIDValidation: 'test/server/registry/tokens.test.ts',
  TranslateStreamCloseWebsocketRequests: 'test/server/apiserver/streams.integration.test.ts',
  UserNamespacesSupport: 'test/kubelet/pod-fields.test.ts',
  VolumeLimitScaling: 'test/actors/scheduler/volumes.test.ts',
  WatchList: 'test/server/apiserver/semantics.test.ts',
};

/**
 * Missing, in whole or in part. The table of feature gates in docs/LIMITS.md names each, and says what a user gets instead.
 * These are the ones that a request or a manifest can ask for; it is refused, or gets a warning.
 */
export const REFUSED_GATES: readonly string[] = [
  'AllowUnsafeMalformedObjectDeletion',
  'ComponentFlagz',
  'ComponentStatusz',
  'ConstrainedImpersonation',
  'ContainerCheckpoint',
  'CSIServiceAccountTokenSecrets',
  'DRAConsumableCapacity',
  'DRADeviceBindingConditions',
  'DRAExtendedResource',
  'DRAFractionalCapacityRange',
  'DRAListTypeAttributes',
  'InPlacePodLevelResourcesVerticalScaling',
  'InPlacePodVerticalScalingInitContainers',
  'InPlacePodVerticalScalingMemoryBackedVolumes',
  'MultiCIDRServiceAllocator',
  'MutableCSINodeAllocatableCount',
  'NodeLogQuery',
  'PodCertificateRequest',
  'RestartAllContainersOnContainerExits',
  'ShardedListAndWatch',
  'StorageCapacityScoring',
  'SupplementalGroupsPolicy',
  'VolumeAttributesClass',
];

/** Missing, and nothing asks for them: Kubernetes would report more, or send less. The same table names them. */
export const ABSENT_GATES: readonly string[] = [
  'AllowParsingUserUIDFromCertAuth',
  'APIResponseCompression',
  'APIServerIdentity',
  'ContainerStopSignals',
  'CRDObservedGenerationTracking',
  'InPlacePodVerticalScalingSchedulerPreemption',
  'KubeletInUserNamespace',
  'KubeletPodResourcesDynamicResources',
  'KubeletPSI',
  'NodeDeclaredFeatures',
  'NominatedNodeNameForExpectation',
  'PodLevelResourcesFixDefaulting',
  'PodsAPI',
  'ResourceHealthStatus',
  'ResourceHealthStatusMessage',
  'SELinuxChangePolicy',
  'SELinuxMount',
  'SELinuxMountReadWriteOncePod',
  'StorageVersionHash',
  'WatchListCompression',
];

/** Gates that no client of the API can use, by the reason. */
export const INAPPLICABLE_GATES: Readonly<Record<string, string>> = {
  'It is a part of client-go, and works in the client': `
    AtomicFIFO ClientsAllowCARotation ClientsAllowTLSCacheGC InformerResourceVersion InOrderInformers InOrderInformersBatchProcess
    UnlockWhileProcessingFIFO WatchListClient WatchListClientConcurrentDecoding`,
  "It enables a flag or a settings file of Kubernetes' own programs. Kontiki refuses a setting that it does not know": `
    CPUManagerPolicyBetaOptions CPUManagerPolicyOptions CustomCPUCFSQuotaPeriod DisableCPUQuotaWithExclusiveCPUs
    DRASchedulerFilterTimeout ExternalServiceAccountTokenSigner GracefulNodeShutdownBasedOnPodPriority ImageMaximumGCAge
    KubeletCrashLoopBackOffMax KubeletTracing KubeProxyIPVS ManifestBasedAdmissionControlConfig MemoryQoS NFTablesProxyMode NodeSwap
    ReloadKubeletClientCAFile ReloadKubeletServerCertificateFile RotateKubeletServerCertificate
    StructuredAuthenticationConfigurationEgressSelector StructuredAuthenticationConfigurationJWKSMetrics SystemdWatchdog
    TopologyManagerPolicyBetaOptions TopologyManagerPolicyOptions KubeProxyNFTablesLocalhostNodePorts`,
  "It changes how Kubernetes' own programs work inside": `
    ConcurrentWatchObjectDecode DeclarativeValidation DeclarativeValidationBeta DetectCacheInconsistency DisableAllocatorDualWrite
    EtcdRangeStream ExtendWebSocketsToKubelet HPAOptimizedSelectorStore HugepageAwareEviction KubeletCgroupDriverFromCRI
    KubeletSeparateDiskGC ListFromCacheSnapshot NFTablesNetlink NodeControllerLeaseCircuitBreaker OpportunisticBatching
    PLEGOnDemandRelist SchedulerAsyncPreemption SchedulerPopFromBackoffQ SeparateTaintEvictionController SizeBasedListCostEstimate
    StaleControllerConsistencyDaemonSet StaleControllerConsistencyHPA StaleControllerConsistencyJob
    StaleControllerConsistencyReplicaSet StaleControllerConsistencyStatefulSet StatefulSetSemanticRevisionComparison
    StorageNamespaceIndex UnauthenticatedHTTP2DOSMitigation UnknownVersionInteroperabilityProxy
    WatchCacheInitializationPostStartHook WebhookRoundTripLoadBalancing
    AllocatorPoolBufferCap ConsistentGetFromCache CRIListStreaming OpenAPIV2LazyBuild SchedulerPreQueueingHints`,
  'It removes something old, on which no client depends': `
    AggregatedDiscoveryRemoveBetaType DisableNodeKubeProxyVersion KubeletPodResourcesListUseActivePods ServiceCIDRStatusFieldWiping`,
  'It is for Windows': 'WindowsCPUAndMemoryAffinity WindowsGracefulNodeShutdown WinDSR WinOverlay',
};
