/** Each field of each built-in kind is changed and removed after its creation: which may not be? */
import type { Case, Json } from '../case.ts';
import { changes } from '../fields.ts';
import { KINDS } from '../objects.ts';

export default (openapi: Json): Case[] => changes(openapi, KINDS);
