/** The library of WebSockets, loaded when somebody first opens one: on most agents nobody does. */
import { createRequire } from 'node:module';
import type * as Ws from 'ws';

export const webSockets = (): typeof Ws => createRequire(import.meta.url)('ws') as typeof Ws;
