/**
 * Wraps acme-client in a separate file so that it is loaded only when needed. It is a CommonJS package, so everything
 * is on its default export.
 */
import library from 'acme-client';

export const { Client, axios, crypto } = library;
