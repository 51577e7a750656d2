/** Finds any object by a part of its name, and any kind. */
import type { JSX } from 'preact';
import { useEffect, useId, useRef, useState } from 'preact/hooks';
import type { ObjectSearchResult } from '#src/dashboard/answers.ts';
import { discoveredKinds } from './cluster/kinds.ts';
import { fetchClusterJson, requestErrorMessage } from './cluster/request.ts';
import { Dialog } from './parts/dialog.tsx';
import { listHref, navigateTo, objectHref } from './route.ts';

interface Hit {
  href: string;
  kind: string;
  name: string;
  namespace?: string | undefined;
}

const TYPING_MS = 120;
const KINDS_MAX = 5;

export function ObjectFinderDialog({ close }: { close: () => void }): JSX.Element {
  const [text, setText] = useState('');
  const [found, setFound] = useState<readonly ObjectSearchResult[]>([]);
  const [problem, setProblem] = useState('');
  const [chosen, setChosen] = useState(0);
  const list = useRef<HTMLUListElement>(null);
  const id = useId();
  useEffect(() => {
    setChosen(0);
    const work = new AbortController();
    const timer = setTimeout(() => {
      fetchClusterJson<ObjectSearchResult[]>(`/ui/api/find?q=${encodeURIComponent(text)}`, {
        signal: work.signal,
      }).then(
        (answer) => {
          setFound(answer);
          setProblem('');
        },
        (error: unknown) => work.signal.aborted || setProblem(requestErrorMessage(error)),
      );
    }, TYPING_MS);
    return () => {
      clearTimeout(timer);
      work.abort();
    };
  }, [text]);
  useEffect(() => list.current?.children[chosen]?.scrollIntoView({ block: 'nearest' }), [chosen]);

  const hits = text.trim() === '' ? [] : [...kindHits(text), ...found.map(hitOf)];
  const open = (hit: Hit | undefined): void => {
    if (hit === undefined) return;
    close();
    navigateTo(hit.href);
  };
  const press = (event: KeyboardEvent): void => {
    const by = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (by !== undefined) setChosen(Math.min(Math.max(chosen + by, 0), Math.max(0, hits.length - 1)));
    else if (event.key === 'Enter') open(hits[chosen]);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Find" close={close}>
      <input
        type="text"
        role="combobox"
        aria-label="Search by name, kind or namespace: web, svc web, shop/web"
        aria-expanded={hits.length > 0}
        aria-controls={id}
        aria-activedescendant={hits.length > 0 ? `${id}-${chosen}` : undefined}
        placeholder="web, svc web, shop/web …"
        spellcheck={false}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
        onKeyDown={press}
        autoFocus
      />
      <ul class="hits" role="listbox" id={id} ref={list} aria-label="Found">
        {hits.map((hit, at) => (
          <li
            key={hit.href}
            id={`${id}-${at}`}
            role="option"
            aria-selected={at === chosen}
            onClick={() => open(hit)}
            onMouseMove={() => setChosen(at)}
          >
            <span class="name">{hit.name}</span>
            <span class="soft">
              {hit.kind}
              {hit.namespace === undefined ? '' : ` in ${hit.namespace}`}
            </span>
          </li>
        ))}
      </ul>
      {problem !== '' && <p class="soft">{problem}</p>}
      {text.trim() !== '' && hits.length === 0 && problem === '' && <p class="soft">No matching objects.</p>}
    </Dialog>
  );
}

function kindHits(text: string): Hit[] {
  const word = text.trim().toLowerCase();
  return discoveredKinds.value
    .filter(
      ({ verbs, resource, kind, shortNames }) =>
        verbs.includes('list') &&
        (resource.startsWith(word) || kind.toLowerCase().startsWith(word) || shortNames.includes(word)),
    )
    .slice(0, KINDS_MAX)
    .map((kind) => ({ href: listHref(kind), kind: kind.group || 'list', name: kind.kind }));
}

const hitOf = (found: ObjectSearchResult): Hit => ({
  href: objectHref(found, found),
  kind: found.kind,
  name: found.name,
  namespace: found.namespace,
});
