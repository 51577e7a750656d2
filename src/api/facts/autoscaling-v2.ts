/** Types of io.k8s.api.autoscaling.v2. The notation is in facts.ts. */
export const autoscalingV2TypeTable = `
HorizontalPodAutoscaler +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:HorizontalPodAutoscalerSpec#2?!&
  status:HorizontalPodAutoscalerStatus#3?&
HorizontalPodAutoscalerSpec scaleTargetRef:CrossVersionObjectReference#1& minReplicas:int32#2?* maxReplicas:int32#3
  metrics:[]MetricSpec#4?@atomic behavior:HorizontalPodAutoscalerBehavior#5?
CrossVersionObjectReference kind:string#1 name:string#2 apiVersion:string#3?
MetricSpec type:string#1|Object|Pods|Resource|ContainerResource|External object:ObjectMetricSource#2?
  pods:PodsMetricSource#3? resource:ResourceMetricSource#4? containerResource:ContainerResourceMetricSource#7?
  external:ExternalMetricSource#5?
HorizontalPodAutoscalerBehavior scaleUp:HPAScalingRules#1? scaleDown:HPAScalingRules#2?
HPAScalingRules stabilizationWindowSeconds:int32#3?* selectPolicy:string#1?*|Max|Min|Disabled
  policies:[]HPAScalingPolicy#2?@atomic tolerance:Quantity#4?*
HPAScalingPolicy type:string#1|Pods|Percent value:int32#2 periodSeconds:int32#3
ObjectMetricSource describedObject:CrossVersionObjectReference#1& target:MetricTarget#2& metric:MetricIdentifier#3&
PodsMetricSource metric:MetricIdentifier#1& target:MetricTarget#2&
ResourceMetricSource name:string#1 target:MetricTarget#2&
ContainerResourceMetricSource name:string#1 target:MetricTarget#2& container:string#3
ExternalMetricSource metric:MetricIdentifier#1& target:MetricTarget#2&
MetricIdentifier name:string#1 selector:meta-v1.LabelSelector#2?
MetricTarget type:string#1|Utilization|Value|AverageValue value:Quantity#2?* averageValue:Quantity#3?*
  averageUtilization:int32#4?*
HorizontalPodAutoscalerStatus observedGeneration:int64#1?* lastScaleTime:Time#2?* currentReplicas:int32#3?
  desiredReplicas:int32#4 currentMetrics:[]MetricStatus#5~@atomic
  conditions:[]HorizontalPodAutoscalerCondition#6?@map(type)^merge:type
HorizontalPodAutoscalerCondition type:string#1 status:string#2|True|False|Unknown lastTransitionTime:Time#3?&
  reason:string#4? message:string#5? observedGeneration:int64#6?*
MetricStatus type:string#1|Object|Pods|Resource|ContainerResource|External object:ObjectMetricStatus#2?
  pods:PodsMetricStatus#3? resource:ResourceMetricStatus#4? containerResource:ContainerResourceMetricStatus#7?
  external:ExternalMetricStatus#5?
ObjectMetricStatus metric:MetricIdentifier#1& current:MetricValueStatus#2&
  describedObject:CrossVersionObjectReference#3&
PodsMetricStatus metric:MetricIdentifier#1& current:MetricValueStatus#2&
ResourceMetricStatus name:string#1 current:MetricValueStatus#2&
ContainerResourceMetricStatus name:string#1 current:MetricValueStatus#2& container:string#3
ExternalMetricStatus metric:MetricIdentifier#1& current:MetricValueStatus#2&
MetricValueStatus value:Quantity#1?* averageValue:Quantity#2?* averageUtilization:int32#3?*
HorizontalPodAutoscalerList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]HorizontalPodAutoscaler#2
`;
