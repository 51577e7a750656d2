/** Forms that build common objects from a few inputs: a website, a database, a nightly job. Pure. */
import { writeYamlDocument } from '#src/base/kubernetes-yaml.ts';

export interface ObjectFormField {
  name: string;
  title: string;
  hint?: string;
  /** The type of input; text by default. */
  as?: 'number' | 'time' | readonly (readonly [value: string, title: string])[];
  begins: string;
  /** The field is shown only if this returns true. */
  when?: (values: ObjectFormValues) => boolean;
  /** Returns the other values that change when this field does. */
  sets?: (text: string) => ObjectFormValues;
  /** Returns the validation error for the text; undefined if it is valid. */
  trouble?: (text: string) => string | undefined;
}

export type ObjectFormValues = Readonly<Record<string, string>>;

export interface ObjectForm {
  id: string;
  title: string;
  fields: readonly ObjectFormField[];
  objects: (values: ObjectFormValues, namespace: string) => object[];
  /** Returns the hint that tells the user what happens next. */
  says: (values: ObjectFormValues, namespace: string) => string;
}

const NAME = /^[a-z]([-a-z0-9]{0,48}[a-z0-9])?$/;
const HOST = /^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)+$/;
const nameTrouble = (text: string): string | undefined =>
  NAME.test(text) ? undefined : 'lowercase letters, digits and -, starting with a letter, at most 50 characters';
const hostTrouble = (text: string): string | undefined =>
  HOST.test(text) ? undefined : 'a name such as shop.example.org, without https://';
const numberTrouble =
  (least: number, most: number) =>
  (text: string): string | undefined =>
    /^\d+$/.test(text) && Number(text) >= least && Number(text) <= most
      ? undefined
      : `a number from ${least} to ${most}`;
const someTrouble = (text: string): string | undefined => (text.trim() === '' ? 'required' : undefined);

const name = (begins: string): ObjectFormField => ({ name: 'name', title: 'Name', begins, trouble: nameTrouble });
const image = (begins: string): ObjectFormField => ({ name: 'image', title: 'Image', begins, trouble: someTrouble });

const SITE: ObjectForm = {
  id: 'site',
  title: 'Website',
  fields: [
    name('site'),
    image('nginx'),
    { name: 'port', title: 'Container port', as: 'number', begins: '80', trouble: numberTrouble(1, 65_535) },
    { name: 'pods', title: 'Pods', as: 'number', begins: '2', trouble: numberTrouble(0, 1_000) },
    { name: 'host', title: 'Host name', hint: 'shop.example.org', begins: 'site.example.org', trouble: hostTrouble },
    {
      name: 'tls',
      title: 'HTTPS',
      begins: 'acme',
      as: [
        ['acme', 'automatic certificate (ACME)'],
        ['own', 'certificate from a Secret'],
        ['none', 'off'],
      ],
    },
    {
      name: 'secret',
      title: 'TLS Secret',
      begins: 'site-tls',
      trouble: someTrouble,
      when: ({ tls }) => tls === 'own',
    },
  ],
  objects({ name: own = '', image: from, port, pods, host = '', tls, secret }, namespace) {
    const labels = { app: own };
    const metadata = { name: own, namespace };
    const probe = { httpGet: { path: '/', port: Number(port) } };
    const container = { name: own, image: from, ports: [{ containerPort: Number(port) }], readinessProbe: probe };
    const spec = { containers: [{ ...container, resources: { requests: { cpu: '50m', memory: '64Mi' } } }] };
    const backend = { service: { name: own, port: { number: 80 } } };
    const secretName = tls === 'own' ? secret : `${own}-tls`;
    return [
      {
        apiVersion: 'apps/v1',
        kind: 'Deployment',
        metadata,
        spec: { replicas: Number(pods), selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
      },
      {
        apiVersion: 'v1',
        kind: 'Service',
        metadata,
        spec: { selector: labels, ports: [{ port: 80, targetPort: Number(port) }] },
      },
      {
        apiVersion: 'networking.k8s.io/v1',
        kind: 'Ingress',
        metadata: { ...metadata, ...(tls === 'acme' ? { annotations: { 'kontiki/acme': 'true' } } : {}) },
        spec: {
          ingressClassName: 'kontiki',
          ...(tls === 'none' ? {} : { tls: [{ hosts: [host], secretName }] }),
          rules: [{ host, http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
        },
      },
    ];
  },
  says: ({ host, tls }) =>
    `Point the DNS record of ${host} at a node of this cluster. ${
      tls === 'acme'
        ? 'A certificate is only issued if an administrator has configured an ACME server (kubectl edit settings cluster).'
        : ''
    }`,
};

interface System {
  title: string;
  image: string;
  port: number;
  folder: string;
  user: string;
  env: (secret: string, own: string) => object[];
  args?: string[];
  ready: string[];
}

const passwordFrom = (variable: string, secret: string): object => ({
  name: variable,
  valueFrom: { secretKeyRef: { name: secret, key: 'password' } },
});

const SYSTEMS: Readonly<Record<string, System>> = {
  postgres: {
    title: 'PostgreSQL',
    image: 'postgres:17',
    port: 5432,
    folder: '/var/lib/postgresql/data',
    user: 'postgres',
    env: (secret, own) => [
      passwordFrom('POSTGRES_PASSWORD', secret),
      { name: 'POSTGRES_DB', value: own },
      // PGDATA is a subfolder, because the volume's root may contain lost+found, which PostgreSQL rejects.
      { name: 'PGDATA', value: '/var/lib/postgresql/data/pgdata' },
    ],
    ready: ['pg_isready', '-h', 'localhost', '-U', 'postgres'],
  },
  mariadb: {
    title: 'MariaDB',
    image: 'mariadb:11',
    port: 3306,
    folder: '/var/lib/mysql',
    user: 'root',
    env: (secret, own) => [passwordFrom('MARIADB_ROOT_PASSWORD', secret), { name: 'MARIADB_DATABASE', value: own }],
    ready: ['healthcheck.sh', '--connect', '--innodb_initialized'],
  },
  valkey: {
    title: 'Valkey (Redis-compatible)',
    image: 'valkey/valkey:8',
    port: 6379,
    folder: '/data',
    user: 'default',
    env: (secret) => [passwordFrom('PASSWORD', secret)],
    args: ['valkey-server', '--appendonly', 'yes', '--requirepass', '$(PASSWORD)'],
    ready: ['sh', '-c', 'valkey-cli -a "$PASSWORD" ping'],
  },
};
const systemOf = ({ system = '' }: ObjectFormValues): System => SYSTEMS[system] ?? SYSTEMS['postgres']!;

const PASSWORD_BYTES = 18;
const newPassword = (): string =>
  crypto.getRandomValues(new Uint8Array(PASSWORD_BYTES)).toBase64({ alphabet: 'base64url' });

const DATABASE: ObjectForm = {
  id: 'database',
  title: 'Database',
  fields: [
    {
      name: 'system',
      title: 'Engine',
      begins: 'postgres',
      as: Object.entries(SYSTEMS).map(([id, { title }]) => [id, title] as const),
      sets: (system) => ({ image: systemOf({ system }).image }),
    },
    name('database'),
    image(systemOf({}).image),
    { name: 'size', title: 'Volume size (GiB)', as: 'number', begins: '10', trouble: numberTrouble(1, 100_000) },
    { name: 'class', title: 'Storage class', hint: 'default', begins: '' },
    { name: 'password', title: 'Password', begins: '', trouble: someTrouble },
  ],
  objects(values, namespace) {
    const { name: own = '', image: from, size, class: storageClassName = '', password } = values;
    const { port, folder, env, args, ready } = systemOf(values);
    const labels = { app: own };
    const metadata = { name: own, namespace };
    const container = {
      name: own,
      image: from,
      ...(args === undefined ? {} : { args }),
      env: env(own, own.replaceAll('-', '_')),
      ports: [{ containerPort: port }],
      readinessProbe: { exec: { command: ready } },
      resources: { requests: { cpu: '100m', memory: '256Mi' } },
      volumeMounts: [{ name: 'data', mountPath: folder }],
    };
    const claim = {
      accessModes: ['ReadWriteOnce'],
      ...(storageClassName.trim() === '' ? {} : { storageClassName: storageClassName.trim() }),
      resources: { requests: { storage: `${size}Gi` } },
    };
    return [
      { apiVersion: 'v1', kind: 'Secret', metadata, stringData: { password } },
      { apiVersion: 'v1', kind: 'Service', metadata, spec: { selector: labels, ports: [{ port }] } },
      {
        apiVersion: 'apps/v1',
        kind: 'StatefulSet',
        metadata,
        spec: {
          replicas: 1,
          serviceName: own,
          selector: { matchLabels: labels },
          template: { metadata: { labels }, spec: { containers: [container] } },
          volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
        },
      },
    ];
  },
  says(values, namespace) {
    const { port, user } = systemOf(values);
    const { name: own = '' } = values;
    return `Pods connect to ${own}.${namespace}.svc, port ${port}, as user ${user}. The password is in Secret ${own}. Deleting the StatefulSet keeps the data.`;
  },
};

const DAYS = [
  ['*', 'every day'],
  ['1-5', 'Monday to Friday'],
  ['0', 'Sundays'],
] as const;

const JOB: ObjectForm = {
  id: 'job',
  title: 'Scheduled job',
  fields: [
    name('nightly'),
    image('busybox'),
    { name: 'command', title: 'Command', hint: 'shell command', begins: 'date', trouble: someTrouble },
    { name: 'time', title: 'At', as: 'time', begins: '02:30', trouble: someTrouble },
    { name: 'days', title: 'On', as: DAYS, begins: '*' },
    { name: 'zone', title: 'Time zone', begins: '', trouble: someTrouble },
  ],
  objects({ name: own = '', image: from, command, time = '', days, zone }, namespace) {
    const [hour = '0', minute = '0'] = time.split(':');
    const container = { name: own, image: from, command: ['sh', '-c', command] };
    return [
      {
        apiVersion: 'batch/v1',
        kind: 'CronJob',
        metadata: { name: own, namespace },
        spec: {
          schedule: `${Number(minute)} ${Number(hour)} * * ${days}`,
          timeZone: zone,
          // A run that takes longer than a day must not overlap with the next one.
          concurrencyPolicy: 'Forbid',
          jobTemplate: {
            spec: { backoffLimit: 2, template: { spec: { restartPolicy: 'Never', containers: [container] } } },
          },
        },
      },
    ];
  },
  says: ({ time, zone }) =>
    `The job runs at ${time} (${zone}). Its Pods keep the logs, and failures appear in the overview.`,
};

export const OBJECT_FORMS: readonly ObjectForm[] = [SITE, DATABASE, JOB];

/** Returns the initial values of a form. */
export function initialFormValues({ fields }: ObjectForm): ObjectFormValues {
  const made: ObjectFormValues = {
    password: newPassword(),
    zone: Intl.DateTimeFormat().resolvedOptions().timeZone || 'Etc/UTC',
  };
  return Object.fromEntries(fields.map(({ name: field, begins }) => [field, begins || (made[field] ?? '')]));
}

export const renderFormAsYaml = (form: ObjectForm, values: ObjectFormValues, namespace: string): string =>
  form
    .objects(values, namespace)
    .map((object) => writeYamlDocument(object))
    .join('---\n');

/** Returns the first validation error of each visible field. */
export const validateFormValues = ({ fields }: ObjectForm, values: ObjectFormValues): ReadonlyMap<string, string> =>
  new Map(
    fields.flatMap(({ name: field, when, trouble }): [string, string][] => {
      const found = when?.(values) === false ? undefined : trouble?.(values[field] ?? '');
      return found === undefined ? [] : [[field, found]];
    }),
  );
