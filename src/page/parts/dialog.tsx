/** A modal dialog. The browser keeps the focus inside it and closes it on Escape. */
import type { ComponentChildren, JSX } from 'preact';
import { useId, useLayoutEffect, useRef } from 'preact/hooks';
import { discoveredKindNamed } from '../cluster/kinds.ts';
import { objectHref } from '../route.ts';

export function Dialog(props: {
  title: string;
  children: ComponentChildren;
  /** The function that closes the dialog. If it is absent, the dialog cannot be closed. */
  close?: (() => void) | undefined;
  size?: 'small' | 'large';
}): JSX.Element {
  const { title, children, close, size = 'small' } = props;
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  // The dialog opens synchronously, so that keys typed right after its shortcut go into it.
  useLayoutEffect(() => {
    const before = document.activeElement;
    const dialog = ref.current;
    dialog?.showModal();
    return () => {
      // The dialog is closed first, because nothing outside it can get the focus while it is open.
      dialog?.close();
      if (before instanceof HTMLElement) before.focus({ preventScroll: true });
    };
  }, []);
  return (
    <dialog
      ref={ref}
      class={`dialog ${size}`}
      aria-labelledby={id}
      onCancel={(event) => {
        event.preventDefault();
        close?.();
      }}
      onClick={(event) => event.target === ref.current && close?.()}
    >
      <div class="inside">
        <header>
          <h2 id={id}>{title}</h2>
          {close && (
            <button type="button" class="quiet" aria-label="Close" onClick={close}>
              ✕
            </button>
          )}
        </header>
        {children}
      </div>
    </dialog>
  );
}

export interface TabLink {
  id: string;
  title: string;
  href: string;
}

/** The tabs of a view. They are links, so that users can share a specific tab. */
export function Tabs({
  label,
  tabs,
  current,
}: {
  label: string;
  tabs: readonly TabLink[];
  current: string;
}): JSX.Element {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map(({ id, title, href }) => (
        <a key={id} href={href} aria-current={id === current ? 'page' : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}

/** A link to an object, with its name. The name is always rendered as plain text. */
export function ObjectLink(props: {
  kind: string;
  apiVersion?: string | undefined;
  namespace?: string | undefined;
  name: string;
  /** Shows the kind before the name. */
  withKind?: boolean;
  tab?: string;
}): JSX.Element {
  const { kind, apiVersion, namespace, name, withKind = false, tab } = props;
  const known = discoveredKindNamed(kind, apiVersion);
  const text = (
    <>
      {withKind && <span class="kind">{kind} </span>}
      <span class="name">{name}</span>
    </>
  );
  if (known === undefined) return <span>{text}</span>;
  return <a href={objectHref(known, { namespace: known.isNamespaced ? namespace : undefined, name }, tab)}>{text}</a>;
}
