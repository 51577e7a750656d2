/** The names, types and help texts of the `kube_*` families. */
import type { MetricMetadata } from '../scrape/exposition.ts';

/** Fields that most kinds have. */
const ALL = 'created metadata_generation';
const OF_CONTAINERS = `info resource_limits resource_requests state_started status_last_terminated_exitcode
    status_last_terminated_reason status_last_terminated_timestamp
    status_ready status_restarts_total status_running status_terminated status_terminated_reason
    status_waiting status_waiting_reason`;

/** For each kind as spelled in metric names: its display name and its metric suffixes. */
const KINDS: Readonly<Record<string, readonly [called: string, fields: string]>> = {
  configmap: ['ConfigMap', 'created info metadata_resource_version'],
  cronjob: [
    'CronJob',
    `${ALL} info next_schedule_time spec_failed_job_history_limit spec_starting_deadline_seconds
    spec_successful_job_history_limit spec_suspend status_active status_last_schedule_time status_last_successful_time`,
  ],
  daemonset: [
    'DaemonSet',
    `${ALL} status_current_number_scheduled status_desired_number_scheduled status_number_available
    status_number_misscheduled status_number_ready status_number_unavailable status_observed_generation
    status_updated_number_scheduled`,
  ],
  deployment: [
    'Deployment',
    `${ALL} spec_paused spec_replicas spec_strategy_rollingupdate_max_surge spec_strategy_rollingupdate_max_unavailable
    status_condition status_observed_generation status_replicas
    status_replicas_available status_replicas_ready status_replicas_unavailable status_replicas_updated`,
  ],
  horizontalpodautoscaler: [
    'HorizontalPodAutoscaler',
    `${ALL} info spec_max_replicas spec_min_replicas spec_target_metric status_condition status_current_replicas
    status_desired_replicas status_target_metric`,
  ],
  ingress: ['Ingress', 'created info metadata_resource_version path tls'],
  job: [
    'Job',
    `complete created failed info owner spec_active_deadline_seconds spec_completions spec_parallelism
    status_active status_completion_time status_failed
    status_start_time status_succeeded`,
  ],
  namespace: ['Namespace', 'created status_phase'],
  networkpolicy: ['NetworkPolicy', 'created spec_egress_rules spec_ingress_rules'],
  node: [
    'Node',
    'created info role spec_taint spec_unschedulable status_addresses status_allocatable status_capacity status_condition',
  ],
  persistentvolume: ['volume', 'capacity_bytes claim_ref created info status_phase'],
  persistentvolumeclaim: [
    'claim',
    'access_mode created info labels resource_requests_storage_bytes status_condition status_phase',
  ],
  pod: [
    'Pod',
    `completion_time created deletion_timestamp info owner spec_volumes_persistentvolumeclaims_info start_time
    status_phase status_qos_class status_ready status_reason status_scheduled status_unschedulable`,
  ],
  pod_container: ['container', OF_CONTAINERS],
  pod_init_container: ['init container', OF_CONTAINERS],
  poddisruptionbudget: [
    'PodDisruptionBudget',
    `${ALL} status_current_healthy status_desired_healthy status_expected_pods status_observed_generation
    status_pod_disruptions_allowed`,
  ],
  replicaset: [
    'ReplicaSet',
    `${ALL} owner spec_replicas status_fully_labeled_replicas status_observed_generation status_ready_replicas status_replicas`,
  ],
  // The empty first suffix yields the metric that is named after the kind alone.
  resourcequota: ['ResourceQuota', ' created'],
  secret: ['Secret', 'created info metadata_resource_version owner type'],
  service: ['Service', 'created deletion_timestamp info spec_external_ip spec_type status_load_balancer_ingress'],
  statefulset: [
    'StatefulSet',
    `${ALL} replicas status_current_revision status_observed_generation status_replicas status_replicas_available
    status_replicas_current status_replicas_ready status_replicas_updated status_update_revision`,
  ],
  storageclass: ['StorageClass', 'created info'],
};

/** The help text for each metric suffix. `%` is replaced by the kind. */
const FIELDS: Readonly<Record<string, string>> = {
  '': 'Limits and use of each resource of a %',
  access_mode: 'The ways in which a % may be mounted',
  capacity_bytes: 'Size of a %',
  claim_ref: 'The claim that has a %',
  complete: 'Whether a % has succeeded',
  completion_time: 'Time when the last container of a % ended, in seconds since 1970',
  created: 'Time when a % was created, in seconds since 1970',
  deletion_timestamp: 'Time at which a % is to be gone, in seconds since 1970',
  failed: 'Whether a % has failed',
  info: 'Facts about a %, as labels',
  labels: 'Labels of a % that alerts need',
  metadata_generation: 'Number of the wanted state of a %, which counts its changes',
  metadata_resource_version: 'Version of a %, which grows with each change',
  next_schedule_time: 'Time when a % is to create its next Job, in seconds since 1970',
  owner: 'The object to which a % belongs',
  path: 'The paths of a % and what is behind them',
  replicas: 'Pods that a % shall have',
  resource_limits: 'The most that a % may use of a resource',
  resource_requests: 'The amount of a resource that is reserved for a %',
  resource_requests_storage_bytes: 'Size that a % asks for',
  role: 'The roles of a %',
  spec_active_deadline_seconds: 'The longest time that a % may run',
  spec_completions: 'Pods of a % that have to succeed',
  spec_egress_rules: 'Rules of a % for what Pods send',
  spec_external_ip: 'External addresses of a %',
  spec_failed_job_history_limit: 'Failed Jobs that a % keeps',
  spec_ingress_rules: 'Rules of a % for what Pods receive',
  spec_max_replicas: 'The most Pods that a % wants',
  spec_min_replicas: 'The fewest Pods that a % wants',
  spec_parallelism: 'Pods of a % that may run at the same time',
  spec_paused: 'Whether the rollout of a % is paused',
  spec_replicas: 'Pods that a % shall have',
  spec_starting_deadline_seconds: 'How late a % may still start a Job',
  spec_strategy_rollingupdate_max_surge: 'Extra Pods that a % may have during a rollout',
  spec_strategy_rollingupdate_max_unavailable: 'Pods that a % may lack during a rollout',
  spec_successful_job_history_limit: 'Successful Jobs that a % keeps',
  spec_suspend: 'Whether a % is suspended',
  spec_taint: 'The taints of a %',
  spec_target_metric: 'The target value of each metric of a %',
  spec_type: 'The type of a %',
  spec_unschedulable: 'Whether a % takes no new Pods',
  spec_volumes_persistentvolumeclaims_info: 'The claims that a % uses',
  start_time: 'Time when a % was taken by its node, in seconds since 1970',
  state_started: 'Time when a % was started, in seconds since 1970',
  status_active: 'Running Pods or Jobs of a %',
  status_addresses: 'The addresses of a %',
  status_allocatable: 'The amount of each resource that Pods on a % may use',
  status_capacity: 'The amount of each resource of a %',
  status_completion_time: 'Time when a % was complete, in seconds since 1970',
  status_condition: 'The conditions of a %',
  status_current_healthy: 'Healthy Pods of a %',
  status_current_number_scheduled: 'Nodes that run a Pod of a % and shall',
  status_current_replicas: 'Pods that the workload of a % has',
  status_current_revision: 'The revision that Pods of a % have had',
  status_desired_healthy: 'Healthy Pods that a % needs at least',
  status_desired_number_scheduled: 'Nodes that shall run a Pod of a %',
  status_desired_replicas: 'Pods that a % wants its workload to have',
  status_expected_pods: 'Pods that a % counts',
  status_failed: 'Failed Pods of a %',
  status_fully_labeled_replicas: 'Pods of a % that have all labels of its template',
  status_last_schedule_time: 'Time when a % created its last Job, in seconds since 1970',
  status_last_successful_time: 'Time when a Job of a % has succeeded last, in seconds since 1970',
  status_last_terminated_exitcode: 'The exit code with which a % ended before it was started again',
  status_last_terminated_reason: 'The reason why a % ended before it was started again',
  status_last_terminated_timestamp: 'Time when a % ended before it was started again, in seconds since 1970',
  status_load_balancer_ingress: 'Addresses at which a % is reached from outside',
  status_number_available: 'Nodes that run an available Pod of a %',
  status_number_misscheduled: 'Nodes that run a Pod of a % and shall not',
  status_number_ready: 'Nodes that run a ready Pod of a %',
  status_number_unavailable: 'Nodes that shall run a Pod of a % and have none available',
  status_observed_generation: 'The wanted state of a % that its controller has seen last',
  status_phase: 'The phase of a %',
  status_pod_disruptions_allowed: 'Pods that a % allows to evict now',
  status_qos_class: 'The quality of service class of a %',
  status_ready: 'Whether a % is ready',
  status_ready_replicas: 'Ready Pods of a %',
  status_reason: 'The reason why a % is in its phase',
  status_replicas: 'Pods of a %',
  status_replicas_available: 'Available Pods of a %',
  status_replicas_current: 'Pods of a % in the revision before the newest',
  status_replicas_ready: 'Ready Pods of a %',
  status_replicas_unavailable: 'Pods that a % lacks or that are not available',
  status_replicas_updated: 'Pods of a % in the newest revision',
  status_restarts_total: 'Times that a % was started again',
  status_running: 'Whether a % runs',
  status_scheduled: 'Whether a node was chosen for a %',
  status_start_time: 'Time when a % was started, in seconds since 1970',
  status_succeeded: 'Pods of a % that have succeeded',
  status_target_metric: 'The current value of each metric of a %',
  status_terminated: 'Whether a % has ended',
  status_terminated_reason: 'The reason why a % has ended',
  status_unschedulable: 'Whether no node fits a %',
  status_update_revision: 'The newest revision of a %',
  status_updated_number_scheduled: 'Nodes that run the newest Pod of a %',
  status_waiting: 'Whether a % waits to be started',
  status_waiting_reason: 'The reason why a % waits to be started',
  tls: 'The hosts of a % with a certificate, and its Secret',
  type: 'The type of a %',
};

/** Reports the type and help text of every metric that kube-state can emit. */
export function describeKubeStateFamilies(emit: (name: string, about: Partial<MetricMetadata>) => void): void {
  for (const [kind, [called, fields]] of Object.entries(KINDS))
    for (const field of fields.split(/\s+/)) {
      const name = field === '' ? `kube_${kind}` : `kube_${kind}_${field}`;
      // In OpenMetrics, kube-state-metrics uses special types for info and state metrics. In the text format and in
      // Prometheus' functions they are gauges.
      const type = name.endsWith('_total') ? 'counter' : 'gauge';
      emit(name, { type, help: FIELDS[field]!.replace('%', called) });
    }
}
