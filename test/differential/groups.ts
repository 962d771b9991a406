/** The requests, in groups that can be sent to either server and do not depend on each other. */
import { createHash } from 'node:crypto';
import { changed, isDoc, json, textAt, valueAt, type Doc } from './documents.js';
import { labelOf, Mutator, type Mutation } from './mutations.js';
import { normalize } from './normalize.js';
import { SCENARIOS } from './scenarios/all.js';
import { SEEDS } from './seeds/all.js';
import type { Seed } from './seeds/seed.js';
import { collectionOf, NAMESPACE, remove, type Answer, type Server } from './server.js';

export interface Exchange {
  /** Unique in its group. */
  readonly label: string;
  /** How the request was made from a seed. */
  readonly mutation?: Mutation;
  readonly request: { readonly method: string; readonly url: string; readonly body?: unknown };
  readonly answer: Answer;
  /** Paths of the answer that are not compared. */
  readonly ignore?: RegExp | undefined;
}

export interface Group {
  /** Such as `update Pod/ports` or `scenario patches`. */
  readonly name: string;
  /** Without `mutations` they are derived from the server's schemas. A scenario has none. */
  send(server: Server, mutations?: readonly Mutation[]): Promise<Exchange[]>;
}

type Mode = 'create' | 'update' | 'status';

const alsoOf = ({ also = {} }: Seed): Mutation[] =>
  Object.entries(also).flatMap(([path, values]) => {
    const at = path.split('.').map((key) => (/^\d+$/.test(key) ? Number(key) : key.replaceAll('~', '.')));
    return values.map((value) => ({ at, value }));
  });

const UNCHANGED: Mutation = { at: ['unchanged'] };

async function mutationsOf(server: Server, seed: Seed, mode: Mode): Promise<Mutation[]> {
  const mutator = await Mutator.of(server, seed.object);
  const derived =
    mode === 'status'
      ? mutator.ofStatus(seed.status ?? {})
      : mutator.ofObject(seed.object, seed.base, mode === 'update');
  const chosen = derived.filter(({ at }) => !seed.skip?.test(at.join('.')));
  const all = [UNCHANGED, ...(mode === 'status' ? [] : alsoOf(seed)), ...chosen].filter(({ at, value }) => {
    if (mode === 'status') return true;
    if (mode === 'create') return at[0] !== 'status' || json(value) === '{}';
    // A dry run of kube-apiserver does not ask the allocator, which would refuse these ports.
    if (String(at.at(-1)).endsWith('odePort') && typeof value === 'number' && value > 0 && value < 30100) return false;
    return at[0] !== 'status' && at.join() !== 'metadata,name' && at.join() !== 'metadata';
  });
  return [...new Map(all.map((mutation) => [labelOf(mutation), mutation])).values()];
}

type Attempt = (mutation: Mutation) => Promise<Pick<Exchange, 'request' | 'answer'>>;

function creating(server: Server, seed: Seed, collection: string, isStored: boolean): Attempt {
  // Services are really created: in a dry run kube-apiserver does not ask its allocators.
  const isReal = seed.object['kind'] === 'Service';
  const url = isStored && !isReal ? `${collection}?dryRun=All` : collection;
  return async ({ at, value }) => {
    const body = changed(seed.object, at, value);
    const answer = await server.send('POST', url, body);
    if (isReal && answer.code === 201) await server.send('DELETE', `${url}/${textAt(answer.body, 'metadata', 'name')}`);
    return { request: { method: 'POST', url, body }, answer };
  };
}

function updating(server: Server, object: string, status: Doc | undefined): Attempt {
  const url = `${object}${status ? '/status' : ''}?dryRun=All`;
  let current: unknown;
  return async ({ at, value }) => {
    for (let tries = 0; ; tries++) {
      current ??= (await server.send('GET', object)).body;
      const body = changed(status ? changed(current, ['status'], status) : current, at, value);
      if (isDoc(body['metadata'])) delete body['metadata']['managedFields'];
      const answer = await server.send('PUT', url, body);
      const isStale = answer.code === 409 && textAt(answer.body, 'message').includes('has been modified');
      if (!isStale || tries === 2) return { request: { method: 'PUT', url, body }, answer };
      current = undefined;
    }
  };
}

async function sendSeed(server: Server, seed: Seed, mode: Mode, given?: readonly Mutation[]): Promise<Exchange[]> {
  const { object } = seed;
  const collection = await collectionOf(server, object, NAMESPACE);
  if (!collection) throw new Error(`the server does not serve ${seed.id}`);
  if (mode !== 'create' && !collection.isStored) return [];
  const mutations = given ?? (await mutationsOf(server, seed, mode));
  // A deleted namespace stays, so each group has a name of its own.
  const unique = `u${createHash('sha256').update(`${mode} ${seed.id}`).digest('hex').slice(0, 4)}`;
  const name = seed.fixedName ? textAt(object, 'metadata', 'name') : unique;
  const url = `${collection.url}/${name}`;
  if (mode !== 'create') {
    const created = await server.send('POST', collection.url, changed(object, ['metadata', 'name'], name));
    if (created.code !== 201)
      throw new Error(`the seed ${seed.id} was refused: ${json(valueAt(created.body, 'message'))}`);
    await server.settle();
  }
  const attempt =
    mode === 'create'
      ? creating(server, seed, collection.url, collection.isStored)
      : updating(server, url, mode === 'status' ? seed.status : undefined);
  const exchanges: Exchange[] = [];
  for (const mutation of mutations) {
    const { request, answer } = await attempt(mutation);
    const sent = json([object, name, mutation.value]);
    exchanges.push({
      label: labelOf(mutation),
      mutation,
      request,
      answer: normalize(answer, sent, server.nowMs()),
      ignore: seed.ignore,
    });
  }
  if (mode !== 'create') await remove(server, url);
  return exchanges;
}

function groupsOf(seed: Seed): Group[] {
  const modes: Mode[] = ['create'];
  if (seed.update !== false) modes.push('update');
  if (seed.status) modes.push('status');
  return modes.map((mode) => ({
    name: `${mode} ${seed.id}`,
    send: (server, mutations) => sendSeed(server, seed, mode, mutations),
  }));
}

const scenarioGroups = Object.entries(SCENARIOS).map(([name, scenario]): Group => ({
  name: `scenario ${name}`,
  async send(server) {
    const exchanges: Exchange[] = [];
    const counts = new Map<string, number>();
    await scenario(server, async (given, method, url, body, headers, ignore) => {
      const answer = await server.send(method, url, body, headers);
      const count = (counts.get(given) ?? 0) + 1;
      counts.set(given, count);
      const label = count === 1 ? given : `${given} #${count}`;
      exchanges.push({
        label,
        request: { method, url, body },
        answer: normalize(answer, json(body ?? ''), server.nowMs()),
        ignore,
      });
      return answer;
    });
    return exchanges;
  },
}));

export const GROUPS: readonly Group[] = [...SEEDS.flatMap(groupsOf), ...scenarioGroups];
