/** Types of io.k8s.api.scheduling.v1. The notation is in facts.ts. */
export const schedulingV1TypeTable = `
PriorityClass +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& value:int32#2~ globalDefault:boolean#3?
  description:string#4? preemptionPolicy:string#5?*|PreemptLowerPriority|Never
PriorityClassList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]PriorityClass#2
WorkloadPodGroupSchedulingPolicy basic:WorkloadPodGroupBasicSchedulingPolicy#1?
  gang:WorkloadPodGroupGangSchedulingPolicy#2?
WorkloadPodGroupSchedulingConstraints topology:[]WorkloadTopologyConstraint#1?@atomic
WorkloadPodGroupDisruptionMode single:WorkloadPodGroupSingleDisruptionMode#1? all:WorkloadPodGroupAllDisruptionMode#2?
WorkloadPodGroupResourceClaim name:string#1 resourceClaimName:string#2?* resourceClaimTemplateName:string#3?*
WorkloadPodGroupBasicSchedulingPolicy
WorkloadPodGroupGangSchedulingPolicy minCount:int32#1?*
WorkloadTopologyConstraint key:string#1
WorkloadPodGroupSingleDisruptionMode
WorkloadPodGroupAllDisruptionMode
`;
