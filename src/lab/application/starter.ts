/** The experiment and the manifest that `lab try` writes for an image. Pure. */
import { type Document, stringify } from 'yaml';
import { programNameOf } from './ready-clients.ts';

export const STARTER_MANIFEST_FILE = 'app.yaml';
/** The name of the Pod, its container and its Service. The ready-made clients have it as their HOST. */
const APP = 'app';
const UNFOLDED = { lineWidth: 0 };

export interface ImageTrial {
  image: string;
  dataFolder: string;
  /** The volume begins as a copy of the image's folder, with its owner and mode. */
  copiesFolder: boolean;
  entrypoint: string | undefined;
  args: string[];
  env: Record<string, string>;
  /** The fields `client` and `values`. Without an image, the commands run in the program's own container. */
  client: Document;
  /** Undefined if no other Pod connects to the program. */
  port: number | undefined;
  crashStates: object;
}

export function formatStarterExperiment({ image, client, crashStates }: ImageTrial): string {
  const hasOwnPod = client.hasIn(['client', 'image']);
  const head = {
    name: programNameOf(image),
    question: `Does ${image} keep what it has acknowledged through a power cut?`,
    application: { apply: STARTER_MANIFEST_FILE },
  };
  return [
    '# docs/reference/crash-states.md and docs/reference/fault-experiments.md explain the fields.\n',
    stringify(head, UNFOLDED),
    client.toString(UNFOLDED),
    stringify({ crashStates: { target: `pod/${APP}`, ...(!hasOwnPod && { container: APP }), ...crashStates } }),
    'expect: { lostWrites: 0, recovery: 30s }\n',
    hasOwnPod ? `# Power cuts at random, under a steady load:\n# faults: [{ power: pod/${APP}, times: 5 }]\n` : '',
  ].join('');
}

export function formatStarterManifest({
  image,
  dataFolder,
  copiesFolder,
  entrypoint,
  args,
  env,
  port,
}: ImageTrial): string {
  const metadata = { name: APP, labels: { app: APP } };
  const variables = Object.entries(env).map(([name, value]) => ({ name, value: escapeExpansion(value) }));
  const container = {
    name: APP,
    image,
    imagePullPolicy: 'IfNotPresent',
    ...(entrypoint !== undefined && { command: [entrypoint] }),
    ...(args.length > 0 && { args: args.map(escapeExpansion) }),
    ...(variables.length > 0 && { env: variables }),
    // Databases refuse to install themselves beside lost+found.
    volumeMounts: [{ name: 'data', mountPath: dataFolder, subPath: 'data' }],
  };
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '2Gi' } } };
  const pod = {
    // The program would get variables such as APP_PORT, and might take them for its settings.
    enableServiceLinks: false,
    // Any group lets an image that does not run as root write to the folder.
    securityContext: { fsGroup: 1000, fsGroupChangePolicy: 'OnRootMismatch' },
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
    ...(copiesFolder && { initContainers: [copierOf({ image, dataFolder })] }),
    containers: [container],
  };
  const service = { selector: { app: APP }, ports: [{ port }] };
  return [
    { kind: 'PersistentVolumeClaim', metadata: { name: 'data' }, spec: claim },
    { kind: 'Pod', metadata, spec: pod },
    ...(port === undefined ? [] : [{ kind: 'Service', metadata, spec: service }]),
  ]
    // Kubernetes reads YAML 1.1, in which a bare `yes` is no text.
    .map((object) => stringify({ apiVersion: 'v1', ...object }, { ...UNFOLDED, version: '1.1' }))
    .join('---\n');
}

/** The copy is renamed when it is durable, so that no cut leaves half of it for the program to be blamed for. */
function copierOf({ image, dataFolder }: Pick<ImageTrial, 'image' | 'dataFolder'>): object {
  const script = 'cd /.claim; test -d data || { rm -rf new; cp -a "$0/." new; sync -f .; mv new data; sync .; }';
  return {
    name: 'copy-folder',
    image,
    imagePullPolicy: 'IfNotPresent',
    command: ['sh', '-ec', script, dataFolder],
    securityContext: { runAsUser: 0 },
    volumeMounts: [{ name: 'data', mountPath: '/.claim' }],
  };
}

/** The kubelet replaces `$(NAME)` and `$$`, which `docker run` passes on as they are. */
const escapeExpansion = (text: string): string => text.replaceAll(/\$(?=[$(])/g, '$$$$');
