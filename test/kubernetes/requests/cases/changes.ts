/**
 * Cases that change and remove each field of each built-in kind after creation, to compare which fields are immutable.
 */
import type { Case, Json } from '../case.ts';
import { changes } from '../fields.ts';
import { KINDS } from '../objects.ts';

export default (openapi: Json): Case[] => changes(openapi, KINDS);
