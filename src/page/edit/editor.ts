/** The YAML editor. It marks errors, and suggests the fields that the cluster's schemas define. */
import { autocompletion, closeBrackets, completionKeymap } from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap, indentWithTab } from '@codemirror/commands';
import { yaml } from '@codemirror/lang-yaml';
import { foldGutter, foldKeymap, HighlightStyle, indentOnInput, syntaxHighlighting } from '@codemirror/language';
import { lintGutter, setDiagnostics } from '@codemirror/lint';
import { highlightSelectionMatches, searchKeymap } from '@codemirror/search';
import { EditorState, Prec } from '@codemirror/state';
import { drawSelection, EditorView, highlightActiveLine, keymap, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import { styleNonce } from '../parts/nonce.ts';
import { createFieldCompletion } from './field-completion.ts';
import type { YamlEditorError } from './yaml-text.ts';

export interface YamlEditor {
  text(): string;
  setText(text: string): void;
  mark(mistakes: readonly YamlEditorError[]): void;
  close(): void;
}

const COLOURS = HighlightStyle.define([
  { tag: [tags.propertyName, tags.definition(tags.propertyName)], color: 'var(--accent)' },
  { tag: [tags.string, tags.content], color: 'var(--ink)' },
  { tag: [tags.number, tags.bool, tags.keyword], color: 'var(--wait)' },
  { tag: tags.comment, color: 'var(--soft)', fontStyle: 'italic' },
]);

export function createYamlEditor(
  place: HTMLElement,
  of: {
    /** Finds which kind of object the text around the cursor describes. */
    kindAt: (before: string, after: string) => DiscoveredKind | undefined;
    text: string;
    isReadOnly: boolean;
    onChange: (text: string) => void;
    onPropose: () => void;
  },
): YamlEditor {
  const propose = (): boolean => {
    of.onPropose();
    return true;
  };
  const view = new EditorView({
    parent: place,
    state: EditorState.create({
      doc: of.text,
      extensions: [
        EditorView.cspNonce.of(styleNonce),
        EditorView.contentAttributes.of({ 'aria-label': 'The object as YAML', tabindex: '0' }),
        EditorState.readOnly.of(of.isReadOnly),
        Prec.highest(keymap.of([{ key: 'Mod-Enter', run: propose }])),
        [lineNumbers(), foldGutter(), lintGutter(), history(), drawSelection(), indentOnInput(), closeBrackets()],
        [highlightActiveLine(), highlightSelectionMatches(), syntaxHighlighting(COLOURS), yaml()],
        autocompletion({
          override: [
            createFieldCompletion(({ state: { doc }, pos }) =>
              of.kindAt(doc.sliceString(0, pos), doc.sliceString(pos)),
            ),
          ],
        }),
        keymap.of([
          ...completionKeymap,
          ...searchKeymap,
          ...historyKeymap,
          ...foldKeymap,
          ...defaultKeymap,
          indentWithTab,
        ]),
        EditorView.updateListener.of(({ docChanged, state }) => docChanged && of.onChange(state.doc.toString())),
      ],
    }),
  });
  return {
    text: () => view.state.doc.toString(),
    setText(text) {
      view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: text } });
    },
    mark(mistakes) {
      const end = view.state.doc.length;
      const marks = mistakes.map(({ from, to, message }) => ({
        from: Math.min(from, end),
        to: Math.min(to, end),
        message,
        severity: 'error' as const,
      }));
      view.dispatch(setDiagnostics(view.state, marks));
      const [first] = marks;
      if (first) view.dispatch({ selection: { anchor: first.from }, scrollIntoView: true });
    },
    close: () => view.destroy(),
  };
}
