/** Shows who may do something, and what a subject may do, based on the roles and bindings that the user may read. */
import type { JSX } from 'preact';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';
import { Tabs, ObjectLink } from '../parts/dialog.tsx';
import { currentPageRoute, viewHref, navigateTo } from '../route.ts';
import { useRoles } from './roles.ts';
import {
  isReadOfMountableResource,
  findRbacGrants,
  findPodCreatorGrants,
  findSubjectPermissions,
  type RbacGrant,
  type RolesAndBindings,
  type SubjectPermission,
  type RbacRuleView,
  type RbacNamedRef,
} from './who-may.ts';
import { useMemo, useState } from 'preact/hooks';
import { GrantRoleForm } from './grant-role.tsx';
import { discoveredKindOf, discoveredKinds } from '../cluster/kinds.ts';
import { DataTable, type DataTableColumn } from '../parts/table.tsx';

/** The kinds of subject, as the page's URL names them. */
const SUBJECT_KINDS = ['User', 'Group', 'ServiceAccount'] as const;

const subjectHref = ({ kind, namespace, name }: RbacNamedRef): string =>
  viewHref('access/of', { kind, name: kind === 'ServiceAccount' ? `${namespace}/${name}` : name });

/**
 * Reads the subject from the URL's query. A ServiceAccount is named NAMESPACE/NAME, and is in `default` if no namespace
 * is given.
 */
function subjectIn({ kind = 'User', name = '' }: Readonly<Record<string, string>>): RbacNamedRef {
  if (kind !== 'ServiceAccount') return { kind, name };
  const [namespace = '', own] = name.split('/', 2);
  return own === undefined ? { kind, namespace: 'default', name } : { kind, namespace, name: own };
}

const MASTERS = 'system:masters';

/** Shows what a subject may do: each rule with the binding and the role that grant it. */
function RightsOf({ roles, again }: { roles: RolesAndBindings | undefined; again: () => void }): JSX.Element {
  const { query } = useObservableValue(currentPageRoute);
  const { kind = 'User', name = '', groups = '', ns = '' } = query;
  const subject = subjectIn(query);
  const others = groups.split(/[\s,]+/).filter((one) => one !== '');
  const rights = useMemo(
    () =>
      (roles === undefined || name === '' ? [] : findSubjectPermissions(roles, subject, others)).filter(
        ({ binding: { namespace } }) => ns === '' || namespace === undefined || namespace === ns,
      ),
    [roles, kind, name, groups, ns],
  );
  const isMaster = others.includes(MASTERS) || (kind === 'Group' && name === MASTERS);
  return (
    <>
      <SubjectForm roles={roles} />
      {name === '' && <Known roles={roles} />}
      {name !== '' && !isMaster && <GrantRoleForm subject={subject} namespace={ns} roles={roles} given={again} />}
      {isMaster && <p>The group {MASTERS} always has full access.</p>}
      {name !== '' && roles !== undefined && !isMaster && (
        <section class="card wide">
          {rights.length === 0 ? (
            <p>No binding visible to you names {subject.name} or one of its built-in groups.</p>
          ) : (
            <RightTable rights={rights} />
          )}
          {kind === 'User' && (
            <p class="soft">A user’s groups come from the client certificate or the identity provider.</p>
          )}
        </section>
      )}
    </>
  );
}

const KNOWN_MAX = 60;

/** Lists the subjects that bindings name, except the cluster's own components. */
function Known({ roles }: { roles: RolesAndBindings | undefined }): JSX.Element {
  const all = (roles?.bindings ?? [])
    .flatMap(({ metadata, subjects = [] }) =>
      subjects.map((one) => ({ ...one, namespace: one.namespace ?? metadata.namespace })),
    )
    .filter((one) => !one.name.startsWith('system:') && one.namespace !== 'kube-system');
  const people = [...new Map(all.map((one) => [subjectHref(one), one])).values()];
  return (
    <>
      <p class="soft">
        Enter a user, group or ServiceAccount to see its permissions{people.length > 0 && ', or choose one of these'}.
      </p>
      {people.length > 0 && (
        <section class="card wide">
          <ul class="people">
            {people.slice(0, KNOWN_MAX).map((one) => (
              <li key={subjectHref(one)}>
                <a href={subjectHref(one)}>
                  <b>{one.name}</b>
                </a>{' '}
                <span class="soft">
                  {one.kind === 'ServiceAccount' ? `ServiceAccount in ${one.namespace}` : one.kind.toLowerCase()}
                </span>
              </li>
            ))}
          </ul>
        </section>
      )}
    </>
  );
}

function SubjectForm({ roles }: { roles: RolesAndBindings | undefined }): JSX.Element {
  const { query } = useObservableValue(currentPageRoute);
  const { kind = 'User', name = '', groups = '', ns = '' } = query;
  const change = (part: Record<string, string>): void =>
    navigateTo(viewHref('access/of', { kind, name, groups, ns, ...part }), { isSame: true });
  const known = useMemo(() => {
    const all = (roles?.bindings ?? []).flatMap(({ metadata, subjects = [] }) =>
      subjects
        .filter((one) => one.kind === kind)
        .map((one) => (kind === 'ServiceAccount' ? `${one.namespace ?? metadata.namespace}/${one.name}` : one.name)),
    );
    return [...new Set(all)].toSorted();
  }, [roles, kind]);
  return (
    <form class="question" onSubmit={(event) => event.preventDefault()}>
      <select
        aria-label="Kind"
        value={kind}
        onChange={({ currentTarget }) => change({ kind: currentTarget.value, name: '' })}
      >
        {SUBJECT_KINDS.map((one) => (
          <option key={one}>{one}</option>
        ))}
      </select>
      <input
        value={name}
        list="subjects"
        aria-label="Name"
        placeholder={kind === 'ServiceAccount' ? 'shop/web' : 'name'}
        spellcheck={false}
        onInput={({ currentTarget }) => change({ name: currentTarget.value.trim() })}
      />
      <datalist id="subjects">
        {known.map((one) => (
          <option key={one} value={one} />
        ))}
      </datalist>
      {kind === 'User' && (
        <label>
          in the groups
          <input
            value={groups}
            placeholder="team, ops"
            spellcheck={false}
            onInput={({ currentTarget }) => change({ groups: currentTarget.value })}
          />
        </label>
      )}
      <label>
        in
        <input
          value={ns}
          placeholder="any namespace"
          aria-label="Namespace"
          spellcheck={false}
          onChange={({ currentTarget }) => change({ ns: currentTarget.value.trim() })}
        />
      </label>
    </form>
  );
}

interface RightRule {
  right: SubjectPermission;
  /** The rule; undefined if the role could not be read. */
  rule: RbacRuleView | undefined;
}

function RightTable({ rights }: { rights: readonly SubjectPermission[] }): JSX.Element {
  const columns: readonly DataTableColumn<RightRule>[] = [
    { title: 'Verbs', value: ({ rule }: RightRule) => (rule === undefined ? 'unknown' : verbsText(rule)) },
    {
      title: 'Resources',
      value: ({ rule }) => rule?.resources?.join(),
      cell: ({ rule }) => (rule === undefined ? 'You do not have permission to read this role.' : <What rule={rule} />),
    },
    { title: 'Namespace', value: ({ right }) => right.binding.namespace ?? 'all namespaces' },
    { title: 'Granted by', value: ({ right }) => right.role.name, cell: ({ right }) => <By right={right} /> },
  ];
  return (
    <DataTable
      label="Permissions"
      rows={rights.flatMap((right) => (right.rules ?? [undefined]).map((rule) => ({ right, rule })))}
      columns={columns}
      keyOf={(_, at) => String(at)}
    />
  );
}

const verbsText = ({ verbs }: RbacRuleView): string => (verbs.includes('*') ? 'all verbs' : verbs.join(', '));

function What({ rule }: { rule: RbacRuleView }): JSX.Element {
  const { apiGroups = [], resources = [], resourceNames = [], nonResourceURLs = [] } = rule;
  const groups = apiGroups.filter((group) => group !== '');
  const isAny = resources.includes('*');
  return (
    <>
      {isAny ? 'all resources' : resources.join(', ')}
      {groups.length > 0 && !groups.includes('*') && <span class="soft"> ({groups.join(', ')})</span>}
      {resourceNames.length > 0 && <> named {resourceNames.join(', ')}</>}
      {nonResourceURLs.length > 0 && <>the paths {nonResourceURLs.join(', ')}</>}
    </>
  );
}

function By({ right: { binding, role, group } }: { right: SubjectPermission }): JSX.Element {
  return (
    <div class="links">
      <ObjectLink kind={role.kind} namespace={role.namespace} name={role.name} withKind />
      <div class="soft">
        <ObjectLink kind={binding.kind} namespace={binding.namespace} name={binding.name} withKind />
        {group !== undefined && `, as a member of ${group}`}
      </div>
    </div>
  );
}

const VERBS = ['read', 'get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection'];
/** The verbs that apply to a single named object. */
const ONE_BY_ONE = ['read', 'get', 'update', 'patch', 'delete'];

/**
 * Shows who may do something: users, groups and ServiceAccounts, each with the binding and the role that grant the
 * permission.
 */
function WhoMay({ roles }: { roles: RolesAndBindings | undefined }): JSX.Element {
  const { query } = useObservableValue(currentPageRoute);
  const { verb = 'read', resource = 'secrets', group = '', ns = '', name = '' } = query;
  const kind = discoveredKindOf(group, resource.split('/')[0] ?? '');
  const isNamespace = group === '' && kind?.resource === 'namespaces' && ONE_BY_ONE.includes(verb);
  const isEverywhere = kind?.isNamespaced === false && !isNamespace;
  const { people, mounting } = useMemo(() => {
    const question = { verb, group, resource, namespace: ns, name, isEverywhere };
    const bySubject = (grants: readonly RbacGrant[]) =>
      Map.groupBy(grants, ({ subject }) => `${subject.kind}/${subject.namespace ?? ''}/${subject.name}`);
    const direct = bySubject(roles === undefined ? [] : findRbacGrants(roles, question));
    const others = bySubject(
      roles === undefined || !isReadOfMountableResource(question) ? [] : findPodCreatorGrants(roles, question),
    );
    return { people: direct, mounting: [...others].flatMap(([key, own]) => (direct.has(key) ? [] : [own])) };
  }, [roles, verb, group, resource, ns, name, isEverywhere]);
  return (
    <>
      <QuestionForm asked={{ verb, group, resource, ns, name }} />
      {roles !== undefined && (
        <section class="card wide">
          <ul class="people">
            <li>
              <b>system:masters</b> <span class="soft">the administrators’ group: always has full access</span>
            </li>
            {[...people.values()].map((own) => (
              <Person key={JSON.stringify(own[0]?.subject)} grants={own} />
            ))}
          </ul>
          <p class="soft">Nodes and system components have their own permissions and are not listed.</p>
        </section>
      )}
      {roles !== undefined && isReadOfMountableResource({ verb, group, resource }) && (
        <section class="card wide">
          <h2>Through a Pod</h2>
          <p>
            Anyone who can create Pods {ns === '' ? 'in its namespace' : `in ${ns}`} can mount {kind?.kind ?? resource}s
            there and read them. {mounting.length === 0 ? 'Nobody else can.' : 'That also includes:'}
          </p>
          <ul class="people">
            {mounting.map((own) => (
              <Person key={JSON.stringify(own[0]?.subject)} grants={own} />
            ))}
          </ul>
        </section>
      )}
    </>
  );
}

type Asked = Record<'verb' | 'group' | 'resource' | 'ns' | 'name', string>;

function QuestionForm({ asked }: { asked: Asked }): JSX.Element {
  const { verb, group, resource, ns, name } = asked;
  const served = useObservableValue(discoveredKinds);
  const change = (part: Partial<Asked>): void =>
    navigateTo(viewHref('access', { ...asked, ...part }), { isSame: true });
  const choices = served.flatMap((kind) => [
    { group: kind.group, resource: kind.resource },
    ...kind.subresources
      .filter((one) => one !== 'status')
      .map((one) => ({ group: kind.group, resource: `${kind.resource}/${one}` })),
  ]);
  return (
    <form class="question" onSubmit={(event) => event.preventDefault()}>
      <select aria-label="Verb" value={verb} onChange={({ currentTarget }) => change({ verb: currentTarget.value })}>
        {VERBS.map((one) => (
          <option key={one} value={one}>
            {one === 'read' ? 'read (get, list or watch)' : one}
          </option>
        ))}
      </select>
      <select
        aria-label="Resource"
        value={`${group}|${resource}`}
        onChange={({ currentTarget }) => {
          const [of = '', what = ''] = currentTarget.value.split('|');
          change({ group: of, resource: what });
        }}
      >
        {choices.map((one) => (
          <option key={`${one.group}|${one.resource}`} value={`${one.group}|${one.resource}`}>
            {one.resource}
            {one.group === '' ? '' : ` (${one.group})`}
          </option>
        ))}
      </select>
      <label>
        in
        <input
          value={ns}
          placeholder="any namespace"
          aria-label="Namespace"
          spellcheck={false}
          onChange={({ currentTarget }) => change({ ns: currentTarget.value.trim() })}
        />
      </label>
      <label>
        named
        <input
          value={name}
          placeholder="any"
          aria-label="Name"
          spellcheck={false}
          onInput={({ currentTarget }) => change({ name: currentTarget.value.trim() })}
        />
      </label>
    </form>
  );
}

function Person({ grants }: { grants: readonly RbacGrant[] }): JSX.Element | null {
  const [first] = grants;
  if (first === undefined) return null;
  const { subject } = first;
  const isAccount = subject.kind === 'ServiceAccount';
  return (
    <li>
      <a href={subjectHref(subject)}>
        <b>{subject.name}</b>
      </a>{' '}
      <span class="soft">{isAccount ? `ServiceAccount in ${subject.namespace}` : subject.kind.toLowerCase()}</span>
      {grants.map(({ binding, role, isUnsure, only }) => (
        <p key={binding.kind + (binding.namespace ?? '') + binding.name}>
          {isUnsure && <b>possibly, </b>}
          by <ObjectLink kind={binding.kind} namespace={binding.namespace} name={binding.name} withKind />, which grants{' '}
          <ObjectLink kind={role.kind} namespace={role.namespace} name={role.name} withKind />
          {binding.namespace !== undefined && `, only in ${binding.namespace}`}
          {only !== undefined && ` (${only.join(' and ')}: the response includes the full content)`}
          {isUnsure && ': you cannot read this role'}
        </p>
      ))}
    </li>
  );
}

const PARTS = [
  { id: '', title: 'Who can …?', show: WhoMay },
  { id: 'of', title: 'What can … do?', show: RightsOf },
] as const;

export function RbacAccessView(): JSX.Element {
  const { parts, query } = useObservableValue(currentPageRoute);
  const { ns = '' } = query;
  const part = PARTS.find(({ id }) => id === parts[0]) ?? PARTS[0];
  const [count, setCount] = useState(0);
  const { roles, problem } = useRoles(ns, count);
  const hidden = roles?.hidden ?? [];
  return (
    <div class="access">
      <header class="title">
        <h1>Access</h1>
      </header>
      <Tabs
        label="Questions about access"
        tabs={PARTS.map(({ id, title }) => ({
          id,
          title,
          href: viewHref(id === '' ? 'access' : `access/${id}`, { ns }),
        }))}
        current={part.id}
      />
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
      {hidden.length > 0 && (
        <NoticeBox tone="wait">
          This answer is incomplete: you cannot list {hidden.join(', ')} cluster-wide.{' '}
          {ns === '' && 'Select a namespace that you have access to. '}
          The full answer needs the group <code>system:masters</code> or the role <code>cluster-admin</code>.
        </NoticeBox>
      )}
      <part.show roles={roles} again={() => setCount(count + 1)} />
    </div>
  );
}
