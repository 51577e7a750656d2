/** PromQL expressions from a cluster's usual rules and dashboards, plus others that users' own dashboards add. */

const RULES = `
sum by (cluster, namespace, pod, container) (rate(container_cpu_usage_seconds_total{job="kubelet", image!=""}[5m])) * on (cluster, namespace, pod) group_left(node) topk by (cluster, namespace, pod) (1, max by (cluster, namespace, pod, node) (kube_pod_info{node!=""}))
container_memory_working_set_bytes{job="kubelet", image!=""} * on (namespace, pod) group_left() max by (namespace, pod) (kube_pod_info{node!=""})
kube_pod_container_resource_requests{resource="memory", job="ksm"} * on (namespace, pod, cluster) group_left() max by (namespace, pod, cluster) ((kube_pod_status_phase{phase=~"Pending|Running"} == 1))
sum by (namespace, cluster) (sum by (namespace, pod, cluster) (max by (namespace, pod, container, cluster) (kube_pod_container_resource_requests{resource="cpu", job="ksm"}) * on (namespace, pod, cluster) group_left() max by (namespace, pod, cluster) (kube_pod_status_phase{phase=~"Pending|Running"} == 1)))
max by (cluster, namespace, workload, pod) (label_replace(label_replace(kube_pod_owner{job="ksm", owner_kind="ReplicaSet"}, "replicaset", "$1", "owner_name", "(.*)"), "workload", "$1", "replicaset", "(.*)-.*"))
topk by (cluster, namespace, pod) (1, max by (cluster, node, namespace, pod) (label_replace(kube_pod_info{job="ksm", node!=""}, "pod", "$1", "pod", "(.*)")))
count by (cluster, node) (node_cpu_seconds_total{mode="idle", job="node-exporter"} * on (namespace, pod) group_left(node) topk by (namespace, pod) (1, kube_pod_info))
avg by (cluster, node) (sum without (mode) (rate(node_cpu_seconds_total{mode!="idle", mode!="iowait", job="node-exporter"}[5m])))
1 - avg without (cpu) (sum without (mode) (rate(node_cpu_seconds_total{job="node-exporter", mode=~"idle|iowait|steal"}[5m])))
count without (cpu, mode) (node_cpu_seconds_total{job="node-exporter", mode="idle"})
1 - (node_memory_MemAvailable_bytes{job="node-exporter"} / node_memory_MemTotal_bytes{job="node-exporter"})
histogram_quantile(0.99, sum by (cluster, le, verb) (rate(apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"LIST|GET"}[5m]))) > 0
histogram_quantile(0.9, sum(rate(kubelet_pleg_relist_duration_seconds_bucket{job="kubelet"}[5m])) by (cluster, instance, le) * on (cluster, instance) group_left(node) max by (cluster, instance, node) (kubelet_node_name{job="kubelet"}))
sum by (cluster) (rate(apiserver_request_total{job="apiserver", code=~"5.."}[1h])) / sum by (cluster) (rate(apiserver_request_total{job="apiserver"}[1h]))
sum by (code, verb) (increase(apiserver_request_total{job="apiserver", verb=~"LIST|GET|POST", code=~"2.."}[1h]))
((sum by (cluster) (rate(apiserver_request_sli_duration_seconds_bucket{verb="GET", le="+Inf"}[1h])) - ((sum by (cluster) (rate(apiserver_request_sli_duration_seconds_bucket{verb=~"GET", scope=~"resource|", le="1.0"}[1h])) or vector(0)) + sum by (cluster) (rate(apiserver_request_sli_duration_seconds_bucket{verb="LIST", le="5.0"}[1h])))) + sum(rate(apiserver_request_total{code=~"5.."}[1h]))) / sum by (cluster) (rate(apiserver_request_total[1h]))
max_over_time(kube_pod_container_status_restarts_total{job="ksm"}[5m]) >= 1
(node_filesystem_avail_bytes{job="node-exporter", fstype!="", mountpoint!=""} / node_filesystem_size_bytes{job="node-exporter", fstype!="", mountpoint!=""} * 100 < 40 and predict_linear(node_filesystem_avail_bytes{job="node-exporter", fstype!="", mountpoint!=""}[1h], 24*60*60) < 0 and node_filesystem_readonly{job="node-exporter", fstype!="", mountpoint!=""} == 0)
sum by (namespace, pod, cluster) (max by (namespace, pod, cluster) (kube_pod_status_phase{job="ksm", phase=~"Pending|Unknown"}) * on (namespace, pod, cluster) group_left(owner_kind) topk by (namespace, pod, cluster) (1, max by (namespace, pod, owner_kind, cluster) (kube_pod_owner{owner_kind!="Job"}))) > 0
changes(up{job="app"}[15m]) > 2
sum by (cluster) (changes(kube_node_status_condition{job="ksm", status="true", condition="Ready"}[15m])) > 2
kube_node_status_condition{condition="Ready", status="true", job="ksm"} == 0
100 * (count by (cluster, job) (up == 0) / count by (cluster, job) (up)) > 10
absent(up{job="gone"} == 1)
absent(up{job="gone", instance="a"})
absent(up{job="app"})
count(up == 1) or vector(0)
count by (job) (up == 0) unless on (job) count by (job) (up == 1)
sum(kube_pod_container_resource_requests{resource="cpu"}) - (sum(node_memory_MemTotal_bytes) - max(node_memory_MemTotal_bytes)) > 0 and (sum(node_memory_MemTotal_bytes) - max(node_memory_MemTotal_bytes)) > 0
sum(min_over_time(up[10m])) by (job) / count(up) by (job) < 0.9
quantile by (job) (0.5, up)
label_join(kube_pod_info, "place", "/", "namespace", "node")
count_values("version", kube_pod_info)
stdvar by (job) (node_memory_MemAvailable_bytes)
group by (namespace, pod) (kube_pod_info)
deriv(node_filesystem_avail_bytes[1h])
avg_over_time(node_memory_MemAvailable_bytes[10m])
sum by (cluster) (rate(kube_pod_container_status_restarts_total{namespace=~"shop|default"}[10m]) * 60 * 5) > 0
(time() - 1780000000) / 86400
vector(time()) - on () group_right () max by (node) (kube_pod_info)
`;

const PANELS = `
sum(irate(container_cpu_usage_seconds_total{cluster="", namespace="shop", container!=""}[1m0s])) by (pod)
sort_desc(sum(rate(container_cpu_usage_seconds_total{namespace=~".+"}[5m])) by (namespace))
sort(sum by (namespace) (container_memory_working_set_bytes))
sum(container_memory_working_set_bytes{cluster="", container!="", image!=""}) by (namespace) / sum(kube_pod_container_resource_requests{job="ksm", resource="memory"}) by (namespace)
ceil(sum by (namespace) (rate(apiserver_request_total[1m0s]) + rate(apiserver_request_total[5m])))
scalar(sum(node_memory_MemTotal_bytes)) * 0 + 5
sum(rate(node_cpu_seconds_total{mode="user"}[5m])) / scalar(count(count(node_cpu_seconds_total) by (cpu, instance)))
clamp_min(1 - (node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes), 0.6)
topk(3, sum by (pod, namespace) (container_memory_working_set_bytes))
topk by (namespace) (2, container_memory_working_set_bytes)
bottomk(2, container_memory_working_set_bytes{container="main"})
max by (instance, device) (100 - ((node_filesystem_avail_bytes{mountpoint="/"} * 100) / node_filesystem_size_bytes{mountpoint="/"}))
histogram_quantile(0.5, sum(rate(apiserver_request_sli_duration_seconds_bucket[5m])) by (le))
histogram_quantile(scalar(vector(0.95)), rate(apiserver_request_sli_duration_seconds_bucket[5m]))
histogram_quantile(2, rate(apiserver_request_sli_duration_seconds_bucket[5m]))
up # which targets answer
{__name__=~"node_memory_.*", instance="n1"}
sum by (__name__) ({__name__=~"kube_pod_(info|owner)"})
`;

const USERS = `
sum(rate(apiserver_request_total[5m])) / sum(rate(apiserver_request_total[5m] offset 30m))
node_memory_MemAvailable_bytes offset 10m
node_memory_MemAvailable_bytes offset -10m
rate(apiserver_request_total{code="200"}[5m] @ end())
node_memory_MemAvailable_bytes @ start()
node_memory_MemAvailable_bytes @ 1780270000.5 offset 1m
topk(1, node_memory_MemAvailable_bytes @ end())
max_over_time(rate(apiserver_request_total{code="200"}[5m])[30m:1m])
max_over_time(sum(rate(apiserver_request_total[1m]))[20m:])
avg_over_time(sum(up)[10m:30s] offset 5m)
sum_over_time((up == bool 1)[15m:15s])
quantile_over_time(0.9, node_memory_MemAvailable_bytes[10m])
stddev_over_time(node_memory_MemAvailable_bytes[10m])
stdvar_over_time(up[10m])
count_over_time(up[10m])
last_over_time(up[3m])
present_over_time(up[3m])
absent_over_time(up{job="gone"}[5m])
absent_over_time(up[5m])
idelta(node_memory_MemAvailable_bytes[5m])
delta(node_memory_MemAvailable_bytes[5m])
resets(container_cpu_usage_seconds_total[1h])
double_exponential_smoothing(node_memory_MemAvailable_bytes[10m], 0.5, 0.3)
round(node_memory_MemAvailable_bytes / 1e6, 0.1)
round(odd_values)
abs(odd_values)
sgn(odd_values)
sqrt(odd_values)
ln(odd_values)
exp(odd_values)
clamp(odd_values, -10, 10)
clamp(odd_values, 10, -10)
clamp_max(odd_values, 5)
-odd_values
-(2 ^ 2)
-2 ^ 2
2 ^ 3 ^ 2
7 % 4 - -1
odd_values > bool -20
odd_values != odd_values
odd_values == odd_values
max(odd_values)
min(odd_values)
sum(odd_values)
avg(odd_values{case!="nan"})
sort(odd_values)
sort_desc(odd_values)
hour()
hour(vector(1780272000))
minute(vector(1780272123))
day_of_week(vector(1780272000))
day_of_month(vector(1780272000)) + day_of_year(vector(1780272000))
days_in_month(vector(1770272000)) + month() + year()
timestamp(up)
timestamp(up offset 5m)
timestamp(sum(up))
time() % 60
pi() * 2
deg(vector(pi())) + rad(vector(180))
sin(odd_values) + cos(odd_values) + tan(odd_values{case="negative"})
atan(odd_values) + sinh(odd_values / 50) + tanh(odd_values) + asinh(odd_values)
sum by (job) (up atan2 up)
up % 2
up + ignoring (instance) group_left () sum by (job) (up)
up * on (job) group_left (color) label_replace(max by (job) (up), "color", "red", "job", ".*")
up and on (instance) up{instance="a"}
up unless up{instance="a"}
up{instance="a"} or up
up{instance="a"} or on (job) up
3 < up + 4
up == 1
1 == bool 1
5 > bool 7
(up > 0) + 1
sum(up) by (job) > bool 2
sum without (instance) (up)
stddev(node_memory_MemAvailable_bytes)
quantile(0.9, node_memory_MemAvailable_bytes)
quantile(-1, node_memory_MemAvailable_bytes)
count_values by (job) ("value", up)
count_values without (instance) ("value", up)
label_replace(up, "host", "$1-$2", "instance", "(a)|(b)")
label_replace(up, "instance", "", "instance", "a")
label_replace(up, "host", "\${name}!", "instance", "(?P<name>.*)")
label_replace(up, "host", "$1x", "instance", "(.*)")
label_join(up, "all", ",", "instance", "job", "none")
0x1F + 1e3 + .5
Inf - Inf
1 / 0
"text"
up[1m]
max_over_time(up[270s:1m])[10m:5m]
up{instance=~"a|b"} + up{instance!~"c"}
`;

const WRONG = `
up + on (job) up
up * on (job) group_left () up
sum by (job) (up) * on (job) up
rate({__name__=~"node_memory_.*"}[5m])
{__name__=~"node_memory_.*"} * 2
label_replace(up, "instance", "same", "instance", ".*")
label_replace(up, "host", "x", "instance", "(")
up + (
sum(up
rate(up)
up[5m] + 1
nothing_like_this(up)
{job=~".*"}
1 == 1
up and 1
topk(up, up)
up{job="a"
sum by (job (up)
`;

const lines = (text: string): string[] => text.split('\n').filter((line) => line !== '');

export const EXPRESSIONS = [...lines(RULES), ...lines(PANELS), ...lines(USERS)];
/** Expressions that are errors in every version of Prometheus. */
export const WRONG_EXPRESSIONS = lines(WRONG);
