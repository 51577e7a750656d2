/** Types of io.k8s.api.networking.v1. The notation is in facts.ts. */
export const networkingV1TypeTable = `
NetworkPolicy +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:NetworkPolicySpec#2?&
NetworkPolicySpec podSelector:meta-v1.LabelSelector#1~& ingress:[]NetworkPolicyIngressRule#2?@atomic
  egress:[]NetworkPolicyEgressRule#3?@atomic policyTypes:[]string#4?@atomic|Ingress|Egress
NetworkPolicyIngressRule ports:[]NetworkPolicyPort#1?@atomic from:[]NetworkPolicyPeer#2?@atomic
NetworkPolicyEgressRule ports:[]NetworkPolicyPort#1?@atomic to:[]NetworkPolicyPeer#2?@atomic
NetworkPolicyPort protocol:string#1?*|TCP|UDP|SCTP port:IntOrString#2?* endPort:int32#3?*
IPBlock cidr:string#1 except:[]string#2?@atomic
NetworkPolicyPeer podSelector:meta-v1.LabelSelector#1? namespaceSelector:meta-v1.LabelSelector#2? ipBlock:IPBlock#3?
NetworkPolicyList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]NetworkPolicy#2
Ingress +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:IngressSpec#2?& status:IngressStatus#3?&
IngressList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]Ingress#2
IngressSpec ingressClassName:string#4?* defaultBackend:IngressBackend#1? tls:[]IngressTLS#2?@atomic
  rules:[]IngressRule#3?@atomic
IngressTLS hosts:[]string#1?@atomic secretName:string#2?
IngressStatus loadBalancer:IngressLoadBalancerStatus#1?&
IngressLoadBalancerStatus ingress:[]IngressLoadBalancerIngress#1?@atomic
IngressLoadBalancerIngress ip:string#1? hostname:string#2? ports:[]IngressPortStatus#4?@atomic
IngressPortStatus port:int32#1 protocol:string#2|TCP|UDP|SCTP error:string#3?*
IngressRule host:string#1? +IngressRuleValue#2~
IngressRuleValue http:HTTPIngressRuleValue#1?
HTTPIngressRuleValue paths:[]HTTPIngressPath#1@atomic
HTTPIngressPath path:string#1? pathType:string#3!*|Exact|ImplementationSpecific|Prefix backend:IngressBackend#2&
IngressBackend service:IngressServiceBackend#4? resource:core-v1.TypedLocalObjectReference#3?
IngressServiceBackend name:string#1 port:ServiceBackendPort#2?&
ServiceBackendPort name:string#1? number:int32#2?
IngressClass +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:IngressClassSpec#2?&
IngressClassSpec controller:string#1? parameters:IngressClassParametersReference#2?
IngressClassParametersReference apiGroup:string#1?* kind:string#2 name:string#3 scope:string#4~ namespace:string#5?*
IngressClassList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]IngressClass#2
IPAddress +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:IPAddressSpec#2?!&
IPAddressSpec parentRef:ParentReference#1?!
ParentReference group:string#1? resource:string#2?! namespace:string#3? name:string#4?!
IPAddressList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]IPAddress#2
ServiceCIDR +meta-v1.TypeMeta#0 metadata:meta-v1.ObjectMeta#1?& spec:ServiceCIDRSpec#2?& status:ServiceCIDRStatus#3?&
ServiceCIDRSpec cidrs:[]string#1?@atomic
ServiceCIDRStatus conditions:[]meta-v1.Condition#1?@map(type)^merge:type
ServiceCIDRList +meta-v1.TypeMeta#0 metadata:meta-v1.ListMeta#1?& items:[]ServiceCIDR#2
`;
