/** Requests about resources: reads from the replica, writes to the sequencer, watches as streams. */
import type { Clock } from '../../../base/clock.js';
import {
  type ApiError,
  badRequest,
  invalid,
  methodNotAllowed,
  notFound,
  notFoundPath,
  unsupportedMediaType,
} from '../../../api/errors.js';
import { mediaTypeOf, parseBody } from '../../../api/body.js';
import type { KubeObject } from '../../../api/object.js';
import type { KindRegistry, ResourceInfo } from '../../../api/schema/registry.js';
import { toScale } from '../../../api/strategy/scale.js';
import type { UserInfo } from '../../../security/authn/user.js';
import { refusalText, type AuthorizationAttributes, type Authorizer } from '../../../security/authz/authorizer.js';
import type { ObjectStore, WriteReply } from '../../../store/object-store.js';
import { addAuditAnnotations } from '../audit/annotations.js';
import { consistentRead, type ConsistentRead } from '../reads/consistent-read.js';
import { storeFailure, type ObjectReads } from '../reads/object-reads.js';
import { deleteAll } from './collection-deletion.js';
import { parseSelection, type Selection } from '../reads/selection.js';
import { unknownPath } from '../unknown-path.js';
import { creatableOnUpdate } from '../writes/kind-rules.js';
import type { DeleteParameters, PatchKind, WriteRequest, WriteVerb } from '../writes/write-request.js';
import { FlushSchedule } from './flush-schedule.js';
import { checkPartialKind } from './negotiation.js';
import { representationFor, sendList, sendOne, type ListedObjects } from './object-response.js';
import { isTrue, type ApiVerb, type ResourcePath } from './request-info.js';
import { sendStatus, warningHeader } from './response.js';
import { makerOf } from './write-options.js';
import { WatchChannels, type MakeFanOut } from './watch-channel.js';
import { streamWatch, type WatchStreamLimits } from './watch-stream.js';
import type { ApiRequest, ApiResponse } from './messages.js';
import type { FieldValidation } from '../../../api/schema/decoded.js';

export interface ResourceRequest {
  readonly request: ApiRequest;
  readonly response: ApiResponse;
  readonly query: URLSearchParams;
  readonly body: Buffer;
  readonly user: UserInfo;
  readonly path: ResourcePath;
  readonly verb: ApiVerb;
  readonly info: ResourceInfo;
  /** Names this request wherever it travels, so that handing it over again is the same write. */
  readonly id: string;
  /** What the request was allowed for. */
  readonly attributes: AuthorizationAttributes;
}

export interface ResourceHandlerDeps {
  readonly authorizer: Authorizer;
  readonly store: ObjectStore;
  readonly reads: ObjectReads;
  readonly checkRead?: (read: ConsistentRead) => void;
  readonly registry: KindRegistry;
  readonly clock: Clock;
  readonly fanOut: MakeFanOut;
}

export interface ResourceHandlerLimits {
  readonly watch: WatchStreamLimits;
}

const PATCH_KINDS: Readonly<Record<string, PatchKind>> = {
  'application/json-patch+json': 'json',
  'application/merge-patch+json': 'merge',
  'application/strategic-merge-patch+json': 'strategic',
  'application/apply-patch+yaml': 'apply',
};

/** Upstream's warnings for deprecated built-in kinds. */
const DEPRECATED: Readonly<Record<string, string>> = {
  ComponentStatus: 'v1 ComponentStatus is deprecated in v1.19+',
  Endpoints: 'v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice',
};

const deprecationOf = ({ rules, group, kind }: ResourceInfo): string | undefined =>
  group === '' ? DEPRECATED[kind] : rules?.deprecation;

function fieldValidationOf(query: URLSearchParams): FieldValidation {
  const value = query.get('fieldValidation') ?? '';
  if (value === '') return 'Warn';
  if (value === 'Strict' || value === 'Warn' || value === 'Ignore') return value;
  throw badRequest(`fieldValidation parameter unsupported: ${value}`);
}

/**
 * Returns whether the request is a dry run, according to the query or to the `DeleteOptions` that are the body of a
 * deletion or part of an eviction's (kubectl sets it only there). Throws a 400 for an invalid value.
 */
function dryRunOf(verb: WriteVerb, subresource: string, query: URLSearchParams, sent: () => unknown): boolean {
  const values: unknown[] = query.getAll('dryRun').filter((value) => value !== '');
  if (verb === 'delete' || verb === 'deletecollection') values.push(...dryRunIn(sent()));
  else if (subresource === 'eviction') values.push(...dryRunIn((sent() as { deleteOptions?: unknown })?.deleteOptions));
  if (values.some((value) => value !== 'All')) throw badRequest('dryRun: Unsupported value: supported values: "All"');
  return values.length > 0;
}

function dryRunIn(options: unknown): readonly unknown[] {
  const values = (options as { dryRun?: unknown } | null | undefined)?.dryRun;
  return Array.isArray(values) ? values : values === undefined || values === null ? [] : [values];
}

function deletionOf(query: URLSearchParams): DeleteParameters {
  const grace = query.get('gracePeriodSeconds');
  const policy = query.get('propagationPolicy');
  const orphan = query.get('orphanDependents');
  if (grace !== null && !/^-?\d+$/.test(grace)) throw badRequest('gracePeriodSeconds must be an integer');
  return {
    ...(grace === null ? {} : { gracePeriodSeconds: Number(grace) }),
    ...(policy === null ? {} : { propagationPolicy: policy }),
    ...(orphan === null ? {} : { orphanDependents: isTrue(orphan) }),
  };
}

const numberOf = (query: URLSearchParams, name: string): number => {
  const text = query.get(name);
  if (text === null || text === '') return 0;
  if (!/^-?\d+$/.test(text)) throw badRequest(`strconv.ParseInt: parsing "${text}": invalid syntax`);
  return Math.max(0, Number(text));
};

/** Custom resources' handler names the object, as upstream's does. */
const unknownSubresource = (info: ResourceInfo, { name }: ResourcePath): ApiError =>
  info.custom ? notFound(info, name) : notFoundPath();

export class ResourceHandler {
  private readonly flushes: FlushSchedule;
  private readonly channels: WatchChannels;

  constructor(
    private readonly deps: ResourceHandlerDeps,
    private readonly limits: ResourceHandlerLimits,
    private readonly stopping: AbortSignal,
  ) {
    this.flushes = new FlushSchedule(deps.clock);
    this.channels = new WatchChannels(deps);
  }

  handle(call: ResourceRequest): Promise<void> {
    const { verb, info } = call;
    const deprecation = deprecationOf(info);
    if (deprecation !== undefined) call.response.setHeader('Warning', warningHeader(deprecation));
    switch (verb) {
      case 'get':
        return this.get(call);
      case 'list':
        return this.list(call);
      case 'watch':
        return this.watch(call);
      case 'connect':
        return Promise.reject(this.unknown(info));
      case 'create':
      case 'update':
      case 'patch':
      case 'delete':
      case 'deletecollection':
        return this.write(call, verb);
    }
  }

  private unknown({ group }: ResourceInfo): ApiError {
    return unknownPath(this.deps.registry, group);
  }

  private async get(call: ResourceRequest): Promise<void> {
    const { query, path, info } = call;
    const shown = representationFor(call);
    const { subresource } = path;
    if (subresource !== '') {
      const known = info.subresources.get(subresource);
      if (!known) throw unknownSubresource(info, path);
      if (!known.verbs.includes('get')) throw methodNotAllowed();
    } else if (!info.verbs.includes('get')) throw methodNotAllowed();
    const { namespace, name } = path;
    const object = await this.deps.reads
      .get(info, namespace, name, query.get('resourceVersion') ?? undefined)
      .finally(() => this.checkRead(call, { namespace, name, matches: () => true }));
    checkPartialKind(shown, 'object', info.kind);
    const view = subresource === 'scale' ? toScale(info, object) : object;
    await sendOne(call, 200, view, shown, this.deps.clock.nowMs());
  }

  private checkRead(
    { query, user, info }: ResourceRequest,
    selection: Pick<Selection, 'namespace' | 'name' | 'matches'>,
  ): void {
    if (!query.get('resourceVersion')) this.deps.checkRead?.(consistentRead(this.deps, user, info, selection));
  }

  private selectionOf({ query, path, info }: ResourceRequest) {
    const field = query.get('fieldSelector') ?? '';
    // Watching or listing one name by path, as old clients do.
    const named = path.name === '' ? '' : `metadata.name=${path.name}`;
    return parseSelection(info, {
      namespace: path.namespace,
      labelSelector: query.get('labelSelector') ?? '',
      fieldSelector: [field, named].filter((part) => part !== '').join(','),
    });
  }

  private async list(call: ResourceRequest): Promise<void> {
    const { query, path, info } = call;
    if (!info.verbs.includes('list')) throw methodNotAllowed();
    const shown = representationFor(call);
    checkPartialKind(shown, 'list', info.listKind);
    if (query.get('sendInitialEvents') !== null) {
      throw invalid({ group: 'meta.k8s.io', kind: 'ListOptions' }, '', [
        {
          type: 'FieldValueForbidden',
          field: 'sendInitialEvents',
          message: 'Forbidden: sendInitialEvents is forbidden for list',
        },
      ]);
    }
    // Only a watch uses this parameter, but it must be a number.
    numberOf(query, 'timeoutSeconds');
    const shape = [info.group, info.resource, path.namespace, query.get('labelSelector'), query.get('fieldSelector')];
    const selection = this.selectionOf(call);
    const result = await this.deps.reads.list(info, {
      selection,
      resourceVersion: query.get('resourceVersion') ?? undefined,
      resourceVersionMatch: query.get('resourceVersionMatch') ?? undefined,
      limit: numberOf(query, 'limit'),
      continueToken: query.get('continue') ?? undefined,
      shape: shape.join('\u0000'),
    });
    this.checkRead(call, selection);
    const metadata = {
      resourceVersion: String(result.revision),
      // Kubernetes writes an empty token in lists of custom resources.
      ...(info.custom ? { continue: '' } : {}),
      ...(result.continueToken === undefined ? {} : { continue: result.continueToken }),
      ...(result.remaining === undefined ? {} : { remainingItemCount: result.remaining }),
    };
    return sendList(call, { metadata, items: result.items }, shown, this.deps.clock);
  }

  private async watch(call: ResourceRequest): Promise<void> {
    if (!call.info.verbs.includes('watch')) throw methodNotAllowed();
    const { query, request, response, info } = call;
    const selection = this.selectionOf(call);
    await streamWatch(
      { ...this.deps, flushes: this.flushes, channels: this.channels },
      {
        request,
        response,
        info,
        selection,
        check: () => this.checkRead(call, selection),
        shown: representationFor(call),
        resourceVersion: query.get('resourceVersion') ?? undefined,
        resourceVersionMatch: query.get('resourceVersionMatch') ?? undefined,
        sendInitialEvents: query.get('sendInitialEvents') === null ? undefined : isTrue(query.get('sendInitialEvents')),
        bookmarks: isTrue(query.get('allowWatchBookmarks')),
        timeoutSeconds: numberOf(query, 'timeoutSeconds'),
        includeObject: query.get('includeObject') ?? 'Metadata',
      },
      this.limits.watch,
      this.stopping,
    );
  }

  private async write(call: ResourceRequest, verb: WriteVerb): Promise<void> {
    const { request, response, query, path, info, user, id, body } = call;
    this.checkWritable(info, path, verb);
    const shown = representationFor(call);
    const contentType = mediaTypeOf(request.headers['content-type']);
    const patch = verb === 'patch' ? patchKind(contentType) : undefined;
    const submitted: WriteRequest = {
      id,
      verb,
      group: path.group,
      version: path.version,
      resource: path.resource,
      subresource: path.subresource,
      namespace: path.namespace,
      name: path.name,
      user,
      dryRun: dryRunOf(verb, path.subresource, query, () =>
        body.length === 0 ? undefined : parseBody(body, contentType).value,
      ),
      ...makerOf(verb, patch, query, request.headers['user-agent']),
      fieldValidation: fieldValidationOf(query),
      contentType,
      body,
      labelSelector: query.get('labelSelector') ?? '',
      fieldSelector: query.get('fieldSelector') ?? '',
      deletion: verb === 'delete' || verb === 'deletecollection' ? deletionOf(query) : {},
      ...(patch === undefined ? {} : { patch }),
      ...this.creationRefusal(call, patch),
    };
    const { reads, store } = this.deps;
    const before = store.revision;
    const reply =
      verb === 'deletecollection'
        ? await deleteAll({ reads, store, submit: (one) => this.submit(one) }, info, submitted)
        : await this.submit(submitted);
    // These replace the header that is set already.
    const warnings = [...new Set([deprecationOf(info) ?? [], reply.warnings].flat())];
    if (reply.annotations) addAuditAnnotations(response, reply.annotations);
    const failure = reply.body as { kind?: string; details?: { retryAfterSeconds?: number } };
    if (reply.code >= 400) {
      const seconds = failure.details?.retryAfterSeconds;
      const headers = seconds === undefined ? {} : { 'Retry-After': String(seconds) };
      return sendStatus(request, response, reply.code, reply.body as object, { warnings, headers });
    }
    if (verb === 'deletecollection' && failure.kind === info.listKind) {
      // A watch from the list's version sees the deletions.
      const list = { ...(reply.body as unknown as ListedObjects), metadata: { resourceVersion: String(before) } };
      return sendList(call, list, shown, this.deps.clock, warnings);
    }
    const stored = reply.body as KubeObject;
    const object = info.view?.remote ? await this.inVersion(info, stored) : stored;
    return sendOne(call, reply.code, object, shown, this.deps.clock.nowMs(), warnings);
  }

  /** An update or apply of an absent object creates it, which is another right. */
  private creationRefusal({ verb, attributes, info }: ResourceRequest, patch: PatchKind | undefined) {
    const mayCreate = verb === 'update' ? creatableOnUpdate(info) : patch === 'apply';
    if (!mayCreate || attributes.subresource !== '') return {};
    const creating = { ...attributes, verb: 'create' };
    const { decision, reason } = this.deps.authorizer.authorize(creating);
    return decision === 'allow' ? {} : { creationRefused: refusalText(creating, reason) };
  }

  private checkWritable(info: ResourceInfo, path: ResourcePath, verb: WriteVerb): void {
    const { subresource, name } = path;
    if (subresource !== '') {
      const known = info.subresources.get(subresource);
      if (!known) throw unknownSubresource(info, path);
      if (!known.verbs.includes(verb)) throw methodNotAllowed();
      return;
    }
    if (!info.verbs.includes(verb)) throw methodNotAllowed();
    if (verb === 'create' ? name !== '' : verb !== 'deletecollection' && name === '') throw methodNotAllowed();
  }

  /** Deletions operate on the stored version; the result is converted to the requested version. */
  private async inVersion(info: ResourceInfo, object: KubeObject): Promise<KubeObject> {
    const remote = info.view?.remote;
    if (remote === undefined || object.kind !== info.kind || object.apiVersion === remote.shown) return object;
    const [shown] = await this.deps.reads.converted(remote, [object]);
    return shown ?? object;
  }

  private submit(request: WriteRequest): Promise<WriteReply> {
    const { reads, store } = this.deps;
    return reads
      .write(request, (ready) => store.write(ready.id, ready))
      .catch((error: unknown) => {
        throw storeFailure(error, true);
      });
  }
}

function patchKind(contentType: string): PatchKind {
  const kind = Object.hasOwn(PATCH_KINDS, contentType) ? PATCH_KINDS[contentType] : undefined;
  if (kind !== undefined) return kind;
  const known = Object.keys(PATCH_KINDS).join(', ');
  throw unsupportedMediaType(
    `the body of the request was in an unknown format - accepted media types include: ${known}`,
  );
}
