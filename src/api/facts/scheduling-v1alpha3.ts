/** Types of io.k8s.api.scheduling.v1alpha3, which Jobs used in Kubernetes 1.37. The notation is in facts.ts. */
export const schedulingV1alpha3TypeTable = `
WorkloadPodGroupSchedulingPolicy basic:WorkloadPodGroupBasicSchedulingPolicy#1?
  gang:WorkloadPodGroupGangSchedulingPolicy#2?
WorkloadPodGroupSchedulingConstraints topology:[]TopologyConstraint#1?@atomic
WorkloadPodGroupDisruptionMode single:WorkloadPodGroupSingleDisruptionMode#1? all:WorkloadPodGroupAllDisruptionMode#2?
WorkloadPodGroupResourceClaim name:string#1 resourceClaimName:string#2?* resourceClaimTemplateName:string#3?*
WorkloadPodGroupBasicSchedulingPolicy
WorkloadPodGroupGangSchedulingPolicy minCount:int32#1?*
TopologyConstraint key:string#1
WorkloadPodGroupSingleDisruptionMode
WorkloadPodGroupAllDisruptionMode
`;
