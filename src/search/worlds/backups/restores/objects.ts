/**
 * The sample application of the restore simulation, and the quotas, limit ranges and admission policies that it meets
 * later.
 */
import type { KubeObject } from '#src/api/object.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';

export const SHOP = { namespace: 'shop' };
export const SHOP_PODS = { db: 2, web: 1 };
const ADMISSION = 'admissionregistration.k8s.io/v1';

const object = (apiVersion: string, kind: string, name: string, rest: object = {}): KubeObject => ({
  apiVersion,
  kind,
  metadata: { name },
  ...rest,
});

const workload = (kind: string, app: keyof typeof SHOP_PODS, more: object = {}): KubeObject =>
  object('apps/v1', kind, app, {
    spec: {
      replicas: SHOP_PODS[app],
      selector: { matchLabels: { app } },
      template: {
        metadata: { labels: { app } },
        spec: { terminationGracePeriodSeconds: 600, containers: [{ name: 'c', image: 'app' }] },
      },
      ...more,
    },
  });

export const SHOP_OBJECTS = [
  object('storage.k8s.io/v1', 'StorageClass', 'replicated', {
    provisioner: REPLICATED_VOLUME_DRIVER,
    allowVolumeExpansion: true,
  }),
  object('v1', 'Namespace', SHOP.namespace),
  workload('Deployment', 'web'),
  workload('StatefulSet', 'db', {
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: {
          storageClassName: 'replicated',
          accessModes: ['ReadWriteOnce'],
          resources: { requests: { storage: '1Gi' } },
        },
      },
    ],
  }),
];

const quota = (name: string, hard: object): KubeObject => object('v1', 'ResourceQuota', name, { spec: { hard } });
const range = (name: string, limit: object): KubeObject =>
  object('v1', 'LimitRange', name, { spec: { limits: [limit] } });
const policy = (name: string, expression: string): KubeObject[] => [
  object(ADMISSION, 'ValidatingAdmissionPolicy', name, {
    spec: {
      matchConstraints: {
        resourceRules: [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['pods'] }],
      },
      validations: [{ expression }],
    },
  }),
  object(ADMISSION, 'ValidatingAdmissionPolicyBinding', name, {
    spec: { policyName: name, validationActions: ['Deny'] },
  }),
];

/** A rule that is not harsh admits all Pods of the application, so no restore may be refused because of it. */
export const SHOP_RULES = {
  'exact-quota': { isHarsh: false, objects: [quota('exact', { pods: '3' })] },
  'quota-with-defaults': {
    isHarsh: false,
    objects: [
      range('defaults', { type: 'Container', defaultRequest: { memory: '1Gi' } }),
      quota('memory', { 'requests.memory': '3Gi' }),
    ],
  },
  'controllers-only': {
    isHarsh: false,
    objects: policy(
      'controllers',
      "request.userInfo.username == 'system:kube-controller-manager' && object.metadata.ownerReferences[0].kind.endsWith('Set')",
    ),
  },
  'small-quota': { isHarsh: true, objects: [quota('small', { pods: '2' })] },
  'cpu-quota': { isHarsh: true, objects: [quota('cpu', { 'requests.cpu': '8' })] },
  'limit-range': { isHarsh: true, objects: [range('least', { type: 'Pod', min: { cpu: '1' } })] },
  'label-policy': { isHarsh: true, objects: policy('team', "'team' in object.metadata.labels") },
};
