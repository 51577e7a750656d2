/** Types of io.k8s.api.scheduling.v1alpha2, without the fields of features that are off by default. The notation is in facts.ts. */
export const schedulingV1alpha2TypeTable = `
BasicSchedulingPolicy
GangSchedulingPolicy minCount:int32#1
PodGroupSchedulingPolicy basic:BasicSchedulingPolicy#1?* gang:GangSchedulingPolicy#2?*
WorkloadPodGroupTemplateReference workloadName:string#1 podGroupTemplateName:string#2
PodGroupTemplateReference workload:WorkloadPodGroupTemplateReference#1?*
PodGroupSpec podGroupTemplateRef:PodGroupTemplateReference#1?* schedulingPolicy:PodGroupSchedulingPolicy#2
PodGroupStatus conditions:[]meta-v1.Condition#1?@map(type)^merge:type
PodGroup +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:PodGroupSpec#2 status:PodGroupStatus#3?&
PodGroupList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]PodGroup#2
`;
