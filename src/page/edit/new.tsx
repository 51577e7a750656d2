/** Creates objects from YAML or a form, and updates those that already exist, like `kubectl apply`. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState, useId, useMemo } from 'preact/hooks';
import { discoveredKindNamed, discoveredKindOf, type DiscoveredKind } from '../cluster/kinds.ts';
import { FileButton } from '../parts/file-button.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';
import { Tabs } from '../parts/dialog.tsx';
import { currentPageRoute, groupFromUrlPart, viewHref } from '../route.ts';
import { ApplyChangesDialog } from './change-dialog.tsx';
import { createYamlEditor, type YamlEditor } from './editor.ts';
import {
  OBJECT_FORMS,
  type ObjectForm,
  initialFormValues,
  renderFormAsYaml,
  validateFormValues,
  type ObjectFormField,
  type ObjectFormValues,
} from './forms.ts';
import type { ApiWriteStep } from './steps.ts';
import { parseAllDocuments } from 'yaml';
import { writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { EDITOR_PARSE_OPTIONS, formatYamlEditorError, readEditedDocument, type YamlEditorError } from './yaml-text.ts';
import { useNamespaces } from '../parts/namespace-select.tsx';

export function NewObjectView(): JSX.Element {
  const { query } = useObservableValue(currentPageRoute);
  const { group, resource, ns, form } = query;
  const hrefOf = (id: string): string => viewHref('new', { group, resource, ns, form: id });
  return (
    <section class="edit">
      <header class="title">
        <h1>New</h1>
        <p class="soft">
          {form
            ? 'A form only creates new objects. It never changes existing ones.'
            : 'Type or paste YAML, with --- between objects. Existing objects are updated, as with kubectl apply --server-side.'}
        </p>
      </header>
      <Tabs
        label="YAML or form"
        tabs={[{ id: '', title: 'YAML' }, ...OBJECT_FORMS].map(({ id, title }) => ({ id, title, href: hrefOf(id) }))}
        current={form ?? ''}
      />
      <NewObjects key={form} form={OBJECT_FORMS.find(({ id }) => id === form)} />
    </section>
  );
}

function NewObjects({ form }: { form: ObjectForm | undefined }): JSX.Element {
  const { query } = useObservableValue(currentPageRoute);
  const { group = '', resource = 'deployments', ns = '' } = query;
  const [kind] = useState(
    () => discoveredKindOf(groupFromUrlPart(group), resource) ?? discoveredKindOf('apps', 'deployments'),
  );
  const place = useRef<HTMLDivElement>(null);
  const editor = useRef<YamlEditor>(undefined);
  const [problem, setProblem] = useState('');
  const [steps, setSteps] = useState<readonly ApiWriteStep[]>();
  const latestTry = useRef<() => void>(undefined);
  /** The text that the form has written, and whether the user has changed it since. */
  const written = useRef('');
  const [isLeft, setLeft] = useState(false);
  const [isWhole, setWhole] = useState(true);
  // The editor is created before the first paint, because a file that the user opens is put into it.
  useLayoutEffect(() => {
    if (place.current === null) return undefined;
    const text = form === undefined ? beginningOf(kind, ns || 'default') : written.current;
    const opened = createYamlEditor(place.current, {
      kindAt: kindAround,
      text,
      isReadOnly: false,
      onChange(now) {
        setProblem('');
        if (form !== undefined && now !== written.current) setLeft(true);
      },
      onPropose: () => latestTry.current?.(),
    });
    editor.current = opened;
    return () => opened.close();
  }, []);
  function begin(): void {
    const typed = editor.current?.text() ?? '';
    const { steps: read, mistakes } = parseObjects(typed, ns || 'default');
    editor.current?.mark(mistakes);
    setProblem(mistakes[0] === undefined ? '' : formatYamlEditorError(typed, mistakes[0]));
    if (mistakes.length === 0)
      setSteps(form === undefined ? read : [...read.flatMap(claimChecks), ...read.map(createOnly)]);
  }
  latestTry.current = begin;
  const open = async (file: File | undefined): Promise<void> => {
    if (file !== undefined) editor.current?.setText(await file.text());
  };
  const write = (text: string | undefined): void => {
    setWhole(text !== undefined);
    if (text === undefined) return;
    written.current = text;
    editor.current?.setText(text);
  };
  return (
    <>
      <div class="tools">
        <button type="button" class="main" title="Ctrl+Enter" disabled={!isWhole} onClick={begin}>
          Preview changes
        </button>
        {form === undefined && (
          <FileButton accept=".yaml,.yml,.json" open={([file]) => void open(file)}>
            Open a file
          </FileButton>
        )}
        {isLeft && (
          <>
            <span class="soft">You have edited the YAML.</span>
            <button type="button" onClick={() => setLeft(false)}>
              Regenerate from the form
            </button>
          </>
        )}
      </div>
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      <div class={form === undefined ? '' : 'beside'}>
        {form !== undefined && <FormView form={form} namespace={ns || 'default'} write={write} isLeft={isLeft} />}
        <div ref={place} class="editor" />
      </div>
      {steps !== undefined && (
        <ApplyChangesDialog
          title="Preview"
          act={form === undefined ? 'Apply' : 'Create'}
          done={form === undefined ? 'Applied' : 'Created'}
          steps={steps}
          stays
          isWhole
          close={() => setSteps(undefined)}
        />
      )}
    </>
  );
}

/** Reads the kind of the object at the cursor from the text around it. */
function kindAround(before: string, after: string): DiscoveredKind | undefined {
  const own = `${before.split(/^---.*$/m).at(-1) ?? ''}${after.split(/^---.*$/m)[0] ?? ''}`;
  const [, kind = ''] = /^kind:\s*(\w+)/m.exec(own) ?? [];
  const [, apiVersion] = /^apiVersion:\s*(\S+)/m.exec(own) ?? [];
  return discoveredKindNamed(kind, apiVersion);
}

const NAME = 'example';
const CONTAINERS = [{ name: NAME, image: 'nginx', ports: [{ containerPort: 80 }] }];
const labels = { app: NAME };
const template = { metadata: { labels }, spec: { containers: CONTAINERS } };
const job = {
  template: { spec: { restartPolicy: 'Never', containers: [{ name: NAME, image: 'busybox', command: ['date'] }] } },
};

/** For each kind, the minimal fields besides `metadata` that make a working object. */
const FIELDS: Readonly<Record<string, object>> = {
  Pod: { spec: template.spec },
  Deployment: { spec: { replicas: 1, selector: { matchLabels: labels }, template } },
  StatefulSet: { spec: { replicas: 1, serviceName: NAME, selector: { matchLabels: labels }, template } },
  DaemonSet: { spec: { selector: { matchLabels: labels }, template } },
  Job: { spec: job },
  CronJob: { spec: { schedule: '30 2 * * *', jobTemplate: { spec: job } } },
  Service: { spec: { selector: labels, ports: [{ port: 80 }] } },
  Ingress: {
    spec: {
      rules: [
        {
          host: 'example.org',
          http: {
            paths: [{ path: '/', pathType: 'Prefix', backend: { service: { name: NAME, port: { number: 80 } } } }],
          },
        },
      ],
    },
  },
  ConfigMap: { data: { colour: 'blue' } },
  Secret: { stringData: { password: 'change-me' } },
  PersistentVolumeClaim: {
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  },
};

/** Returns the initial YAML for a new object. */
function beginningOf(kind: DiscoveredKind | undefined, namespace: string): string {
  if (kind === undefined) return '';
  const apiVersion = kind.group === '' ? kind.version : `${kind.group}/${kind.version}`;
  const metadata = { name: NAME, ...(kind.isNamespaced ? { namespace } : {}) };
  const object = { apiVersion, kind: kind.kind, metadata, ...(FIELDS[kind.kind] ?? { spec: {} }) };
  return writeYamlDocument(object);
}

/** The maximum number of objects in one YAML text. */
const OBJECTS_MAX = 200;

/** Reads a text with one or more objects, to apply them as `kubectl apply --server-side` does. */
function parseObjects(text: string, namespace: string): { steps: ApiWriteStep[]; mistakes: YamlEditorError[] } {
  const steps: ApiWriteStep[] = [];
  const mistakes: YamlEditorError[] = [];
  for (const document of parseAllDocuments(text, EDITOR_PARSE_OPTIONS)) {
    if (!('errors' in document)) continue;
    const [from, to] = document.range ?? [0, 1];
    const complain = (message: string): void => void mistakes.push({ from, to: Math.max(from + 1, to), message });
    const read = readEditedDocument(document);
    mistakes.push(...read.mistakes);
    const value = read.value as (DashboardKubeObject & { items?: DashboardKubeObject[] }) | null;
    if (value === null) continue;
    for (const object of value.kind === 'List' && Array.isArray(value.items) ? value.items : [value]) {
      const { kind: name, apiVersion } = object ?? {};
      const kind = name === undefined ? undefined : discoveredKindNamed(name, apiVersion);
      if (typeof name !== 'string' || typeof apiVersion !== 'string') complain('apiVersion or kind is missing');
      else if (kind === undefined) complain(`the cluster has no kind ${name} in ${apiVersion}`);
      else if (typeof object.metadata?.name !== 'string' || object.metadata.name === '')
        complain(`metadata.name of the ${name} is missing`);
      else steps.push(stepOf(kind, placed(kind, object, namespace)));
    }
  }
  if (steps.length > OBJECTS_MAX)
    mistakes.push({ from: 0, to: 1, message: `the YAML has ${steps.length} objects; the limit is ${OBJECTS_MAX}` });
  if (steps.length === 0 && mistakes.length === 0)
    mistakes.push({ from: 0, to: 1, message: 'the YAML contains no object' });
  return { steps, mistakes };
}

function placed(kind: DiscoveredKind, object: DashboardKubeObject, namespace: string): DashboardKubeObject {
  const { namespace: own, ...metadata } = object.metadata;
  return { ...object, metadata: kind.isNamespaced ? { ...metadata, namespace: own ?? namespace } : metadata };
}

const stepOf = (kind: DiscoveredKind, object: DashboardKubeObject): ApiWriteStep => {
  const { namespace, name } = object.metadata;
  return { kind, namespace, name, does: { by: 'apply', object } };
};

/**
 * Turns an apply into a create. A form generates new passwords and defaults each time, so it must not change an
 * existing object.
 */
const createOnly = (step: ApiWriteStep): ApiWriteStep =>
  step.does.by === 'apply' ? { ...step, does: { by: 'create', object: step.does.object } } : step;

/**
 * Returns steps that check for leftover claims and never write. A claim outlives its StatefulSet, so a new StatefulSet
 * of the same name would get the old data, which accepts only the old password.
 */
function claimChecks({ kind, namespace, name, does }: ApiWriteStep): ApiWriteStep[] {
  const claims = discoveredKindOf('', 'persistentvolumeclaims');
  if (kind.kind !== 'StatefulSet' || does.by !== 'apply' || claims === undefined) return [];
  const templates = (does.object.spec?.['volumeClaimTemplates'] ?? []) as Partial<DashboardKubeObject>[];
  return templates.map(({ metadata }) => {
    const claim = `${metadata?.name}-${name}-0`;
    const taken = `The name is taken: the claim ${claim} still holds the data of an earlier ${name}. Use another name, or delete the claim.`;
    return {
      kind: claims,
      namespace,
      name: claim,
      check: (live) => live !== undefined && taken,
      does: { by: 'merge', patch: {} },
    };
  });
}

/** A form whose values are turned into objects as the user types. */
function FormView(props: {
  form: ObjectForm;
  /** The initial namespace. */
  namespace: string;
  /** Receives the objects' YAML after each change; undefined while a value is missing or invalid. */
  write: (text: string | undefined) => void;
  /** Whether the user has edited the YAML by hand, which the form would overwrite. */
  isLeft: boolean;
}): JSX.Element {
  const { form, write, isLeft } = props;
  const [namespace, setNamespace] = useState(props.namespace);
  const { names } = useNamespaces();
  const [values, setValues] = useState<ObjectFormValues>(() => initialFormValues(form));
  const troubles = useMemo(() => validateFormValues(form, values), [values]);
  useEffect(() => {
    if (!isLeft) write(troubles.size === 0 ? renderFormAsYaml(form, values, namespace) : undefined);
  }, [values, namespace, isLeft]);
  return (
    <form class="answers" onSubmit={(event) => event.preventDefault()}>
      <fieldset disabled={isLeft}>
        <legend class="hidden">{form.title}</legend>
        <label>
          Namespace
          <select value={namespace} onChange={({ currentTarget }) => setNamespace(currentTarget.value)}>
            {[...new Set([namespace, ...names])].map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
        </label>
        {form.fields
          .filter(({ when }) => when?.(values) !== false)
          .map((field) => (
            <Answer
              key={field.name}
              field={field}
              value={values[field.name] ?? ''}
              trouble={troubles.get(field.name)}
              change={(value) => setValues((before) => ({ ...before, ...field.sets?.(value), [field.name]: value }))}
            />
          ))}
      </fieldset>
      <p class="soft">{form.says(values, namespace)}</p>
    </form>
  );
}

function Answer(props: {
  field: ObjectFormField;
  value: string;
  trouble: string | undefined;
  change: (value: string) => void;
}): JSX.Element {
  const { field, value, trouble, change } = props;
  const { title, hint, as } = field;
  const id = useId();
  const common = { 'aria-describedby': trouble === undefined ? undefined : id, value };
  return (
    <div>
      <label>
        {title}
        {typeof as === 'object' ? (
          <select {...common} onChange={({ currentTarget }) => change(currentTarget.value)}>
            {as.map(([one, text]) => (
              <option key={one} value={one}>
                {text}
              </option>
            ))}
          </select>
        ) : (
          <input
            {...common}
            type={(as ?? 'text') as 'text'}
            placeholder={hint}
            spellcheck={false}
            autocomplete="off"
            aria-invalid={trouble !== undefined}
            onInput={({ currentTarget }) => change(currentTarget.value)}
          />
        )}
      </label>
      {trouble !== undefined && (
        <span id={id} class="bad">
          {trouble}
        </span>
      )}
    </div>
  );
}
