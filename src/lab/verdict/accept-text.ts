/** Adds causes to the field `accept` of an experiment's text, and leaves the rest of it as the user wrote it. Pure. */
import { Document, isMap, isScalar, isSeq, parseDocument, type Pair, type ParsedNode, Scalar, YAMLSeq } from 'yaml';
import { assert } from '#src/base/errors.ts';
import type { LabFinding } from './verdict.ts';

const COMMENT_CHARACTERS_MAX = 110;

export function withAcceptedCauses(text: string, findings: readonly Pick<LabFinding, 'cause' | 'message'>[]): string {
  const document = parseDocument(text);
  const top = document.contents;
  assert(isMap(top), 'the experiment has been read as a mapping');
  const pair = (top.items as Pair<ParsedNode, ParsedNode | null>[]).find(
    ({ key }) => isScalar(key) && key.value === 'accept',
  );
  const list = new YAMLSeq();
  if (isSeq(pair?.value))
    Object.assign(list, { items: [...pair.value.items], commentBefore: pair.value.commentBefore });
  else if (isScalar(pair?.value) && pair.value.value !== null) list.add(pair.value);
  for (const { cause, message } of findings) {
    const item = new Scalar(cause);
    // JSON has no comments.
    if (top.flow !== true) item.commentBefore = ` ${message.replaceAll('\n', ' ').slice(0, COMMENT_CHARACTERS_MAX)}`;
    list.add(item);
  }
  if (top.flow === true)
    return `${JSON.stringify({ ...(document.toJS() as object), accept: list.toJSON() }, undefined, 2)}\n`;
  const own = new Document({ accept: list }).toString({ lineWidth: 0 });
  const field = text.includes('\r\n') ? own.replaceAll('\n', '\r\n') : own;
  const [from, to] = pair ? [pair.key.range[0], (pair.value ?? pair.key).range[2]] : [top.range[2], top.range[2]];
  const before = text.slice(0, from);
  return `${before}${before === '' || before.endsWith('\n') ? '' : '\n'}${field}${text.slice(to)}`;
}
