/**
 * Cluster DNS of one node: answers for the cluster's zone from this peer's own memory, passes everything else on.
 * Nothing is passed on for a service on `internal` Compose networks, because a name can carry data out.
 *
 * Until the Services are known, questions about the zone get SERVFAIL: saying "no such name" would be a lie that
 * resolvers remember.
 */
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import { KUBE_DNS, parseDnsSettings, rewriteOf, serversFor } from '../../api/skein/dns-settings.js';
import type { Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import { CONFIGMAPS, ENDPOINTSLICES, NAMESPACES, NETWORKPOLICIES, SERVICES } from '../../api/resource.js';
import type { ConfigMap, Namespace, Service as KubeService } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import type { NetworkPolicy } from '../../api/types/networking-v1.js';
import type { Client } from '../../client/client.js';
import { Informer } from '../../client/informer.js';
import { decode, encode, type Answer } from 'dns-packet';
import {
  addressOfReverse,
  answer,
  answerRewritten,
  negative,
  positive,
  type ZoneAnswer,
  type ZoneOptions,
} from './answer.js';
import {
  containerAddresses,
  containerName,
  isInternalClient,
  SERVICE_INDEXES,
  SLICE_INDEXES,
  type NameSources,
} from './container-names.js';
import { Forwarder, type Address } from './forwarder.js';
import { Listener, type Asker } from './listener.js';
import {
  decodeQuery,
  encodeError,
  encodeReply,
  RCODE,
  type Query,
  type Question,
  type Rcode,
  type Reply,
} from './message.js';
import { ZoneIndex } from './zone-index.js';

export interface DnsDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** Ids of forwarded questions and the order of answers: must be hard to guess outside of tests. */
  readonly random: Random;
}

export interface DnsOptions {
  readonly addresses: readonly Address[];
  /** Other addresses that lead to this server. */
  readonly aliases?: readonly Address[];
  /**
   * The machine's resolvers as they are now, in order of preference. Those that are this server itself are left out.
   */
  readonly upstream: () => readonly Address[];
  readonly podAt?: NameSources['podAt'];
  /** `cluster.local` by default. */
  readonly clusterDomain?: string;
  /** Lifetime of the cluster's records in seconds; 5. */
  readonly ttlSeconds?: number;
  /** Most records in one answer; 1,000. */
  readonly maxAnswers?: number;
  /** How long one resolver may take, in milliseconds; 2,000. */
  readonly upstreamTimeoutMs?: number;
  /** Most forwarded questions under way; 1,000. */
  readonly maxForwarded?: number;
  /** Most TCP connections per address; 256. */
  readonly maxConnections?: number;
  /** The idle timeout of a TCP connection in milliseconds; 10,000 by default. */
  readonly idleMs?: number;
}

const isAny = (ip: string) => ip === '0.0.0.0' || ip === '::';

export class DnsServer implements Service {
  readonly name = 'dns';
  private readonly zone = new ZoneIndex();
  private readonly zoneOptions: ZoneOptions;
  private readonly listeners: readonly Listener[];
  private readonly forwarder: Forwarder;
  private readonly services: Informer<KubeService>;
  private readonly slices: Informer<EndpointSlice>;
  private readonly settingsMap: Informer<ConfigMap>;
  private settings = parseDnsSettings();
  private readonly namespaces: Informer<Namespace>;
  /** Those of Compose projects. */
  private readonly policies: Informer<NetworkPolicy>;
  private readonly names: NameSources;
  private readonly requests;

  constructor(
    private readonly deps: DnsDeps,
    private readonly options: DnsOptions,
  ) {
    this.zoneOptions = {
      clusterDomain: (options.clusterDomain ?? 'cluster.local').toLowerCase().replace(/\.$/, ''),
      ttl: options.ttlSeconds ?? 5,
      maxAnswers: options.maxAnswers ?? 1_000,
      serverAddresses: options.addresses.map(({ ip }) => ip).filter((ip) => !isAny(ip)),
    };
    this.forwarder = new Forwarder(deps, {
      timeoutMs: options.upstreamTimeoutMs ?? 2_000,
      maxInFlight: options.maxForwarded ?? 1_000,
    });
    const limits = {
      maxConnections: options.maxConnections,
      namespaceAt: (address: string) => options.podAt?.(address)?.metadata.namespace,
      idleMs: options.idleMs ?? 10_000,
      maxPipelined: 64,
    };
    this.listeners = options.addresses.map(
      (address) => new Listener(address, deps.clock, (...request) => this.respond(...request), limits),
    );
    this.services = new Informer(deps, SERVICES, { indexes: SERVICE_INDEXES });
    this.slices = new Informer(deps, ENDPOINTSLICES, { indexes: SLICE_INDEXES });
    this.namespaces = new Informer(deps, NAMESPACES);
    this.policies = new Informer(deps, NETWORKPOLICIES, { labelSelector: PROJECT_LABEL });
    this.names = {
      services: this.services,
      slices: this.slices,
      namespaces: this.namespaces,
      podAt: options.podAt ?? (() => undefined),
      isInZone: (name) => Boolean(this.answerHere({ name, type: 'ANY' })?.answers.length),
    };
    this.settingsMap = new Informer(deps, CONFIGMAPS, {
      namespace: KUBE_DNS.namespace,
      fieldSelector: `metadata.name=${KUBE_DNS.name}`,
    });
    this.requests = deps.metrics.counter('skein_dns_requests_total', 'DNS questions, by who answered and result', [
      'source',
      'rcode',
    ]);
  }

  /** The listening addresses, one for each requested address. Valid after {@link start}. */
  get addresses(): readonly Address[] {
    return this.listeners.map(({ address }) => address);
  }

  /** Resolves after the Services are known. */
  get synced(): Promise<void> {
    return Promise.all([
      this.services.synced,
      this.slices.synced,
      this.settingsMap.synced,
      this.namespaces.synced,
      this.policies.synced,
    ]).then(() => undefined);
  }

  /** Rejects when an address cannot be listened on. */
  async start(): Promise<void> {
    try {
      for (const listener of this.listeners) await listener.open();
    } catch (error) {
      await Promise.all(this.listeners.map((listener) => listener.close()));
      throw error;
    }
    this.services.addHandler({
      onUpsert: (service) => this.zone.setService(service),
      onDelete: (service) => this.zone.removeService(service),
    });
    this.slices.addHandler({
      onUpsert: (slice) => this.zone.setSlice(slice),
      onDelete: (slice) => this.zone.removeSlice(slice),
    });
    this.settingsMap.addHandler({
      onUpsert: ({ data }) => (this.settings = parseDnsSettings(data)),
      onDelete: () => (this.settings = parseDnsSettings()),
    });
    await this.settingsMap.start();
    await this.namespaces.start();
    await this.policies.start();
    await this.services.start();
    await this.slices.start();
  }

  async stop(): Promise<void> {
    this.forwarder.stop();
    await Promise.all(this.listeners.map((listener) => listener.close()));
    await this.slices.stop();
    await this.services.stop();
    await this.settingsMap.stop();
    await this.namespaces.stop();
    await this.policies.stop();
  }

  private async respond(message: Buffer, transport: 'udp' | 'tcp', from: Asker): Promise<Buffer | undefined> {
    const decoded = decodeQuery(message);
    if (decoded.kind === 'drop') return undefined;
    if (decoded.kind === 'refused') {
      this.requests.inc({ source: 'malformed', rcode: String((decoded.reply[3] ?? 0) & 0xf) });
      return decoded.reply;
    }
    const { query } = decoded;
    try {
      const { source, reply } = await this.answerQuery(query, message, transport, from);
      this.requests.inc({ source, rcode: String((reply[3] ?? 0) & 0xf) });
      return reply;
    } catch (error) {
      this.deps.log.error('DNS query failed', { name: query.question.name, error: errorText(error) });
      return encodeError(query, RCODE.SERVFAIL);
    }
  }

  private async answerQuery(query: Query, message: Buffer, transport: 'udp' | 'tcp', from: Asker) {
    const reply =
      this.answerContainer(query, from.ip) ?? this.answerHere(query.question) ?? this.nameContainer(query, from.ip);
    if (!reply) return { source: 'upstream', reply: await this.forward(query, message, transport, from) };
    if (!this.services.hasSynced || !this.slices.hasSynced) {
      return { source: 'cluster', reply: encodeError(query, RCODE.SERVFAIL) };
    }
    const whole =
      reply.alias === undefined ? this.rotated(reply) : await this.withAlias(query, reply, reply.alias, from);
    return { source: 'cluster', reply: encodeReply(query, whole, transport) };
  }

  private answerContainer({ question }: Query, from: string): ZoneAnswer | undefined {
    if (question.type !== 'A' && question.type !== 'AAAA') return undefined;
    const addresses = containerAddresses(question.name.toLowerCase(), from, this.zoneOptions.clusterDomain, this.names);
    if (addresses?.length === 0) return negative(RCODE.NXDOMAIN, this.zoneOptions);
    return addresses && positive(question, { addresses }, this.zoneOptions);
  }

  private nameContainer({ question: { name, type } }: Query, from: string): ZoneAnswer | undefined {
    const address = type === 'PTR' ? addressOfReverse(name.toLowerCase()) : undefined;
    const data = address && containerName(address, from, this.names);
    if (!data) return undefined;
    const answers: Answer[] = [{ name, type: 'PTR', ttl: this.zoneOptions.ttl, data }];
    return { rcode: RCODE.NOERROR, authoritative: true, answers, authorities: [], additionals: [] };
  }

  private answerHere(question: Question): ZoneAnswer | undefined {
    const reply = answer(question, this.zone, this.zoneOptions);
    const target = reply ? undefined : rewriteOf(question.name, this.settings);
    return target === undefined ? reply : answerRewritten(question, target, this.zoneOptions);
  }

  private serversFor(name: string): Address[] {
    const { addresses, aliases = [], upstream } = this.options;
    const isOurs = ({ ip, port }: Address) =>
      [...addresses, ...aliases].some(
        (own) => own.port === port && (own.ip === ip || (isAny(own.ip) && ip.startsWith('127.'))),
      );
    const chosen = serversFor(name, this.settings);
    return (chosen.length > 0 ? chosen : upstream()).filter((server) => !isOurs(server));
  }

  /** The code with which this client's questions about outside names are answered here; undefined if they go on. */
  private refusalFor({ ip }: Asker): Rcode | undefined {
    if (!this.policies.hasSynced && this.names.podAt(ip)?.metadata.labels?.[PROJECT_LABEL]) return RCODE.SERVFAIL;
    // Unlike a failure, this answer lets every resolver go on with its search list.
    return isInternalClient(ip, this.names, this.policies) ? RCODE.NXDOMAIN : undefined;
  }

  private async forward(query: Query, message: Buffer, transport: 'udp' | 'tcp', from: Asker): Promise<Buffer> {
    const refusal = this.refusalFor(from);
    if (refusal !== undefined) return encodeError(query, refusal);
    const servers = this.serversFor(query.question.name);
    if (servers.length === 0) return encodeError(query, RCODE.REFUSED);
    return (await this.forwarder.ask(servers, message, transport, from.caller)) ?? encodeError(query, RCODE.SERVFAIL);
  }

  /**
   * Follows an ExternalName: within the zone once, else through the resolvers. Askers without a resolver of their own
   * need it.
   */
  private async withAlias({ question }: Query, reply: ZoneAnswer, alias: string, from: Asker): Promise<Reply> {
    const within = this.answerHere({ name: alias, type: question.type });
    if (within) return { ...reply, answers: [...reply.answers, ...within.answers] };
    if (this.refusalFor(from) !== undefined) return reply;
    const { caller } = from;
    const asked = encode({
      type: 'query',
      flags: 0x0100,
      questions: [{ name: alias, type: question.type === 'AAAA' ? 'AAAA' : 'A' }],
    });
    const servers = this.serversFor(alias);
    const short = await this.forwarder.ask(servers, asked, 'udp', caller);
    const isWhole = short !== undefined && ((short[2] ?? 0) & 0x02) === 0;
    const resolved = isWhole ? short : await this.forwarder.ask(servers, asked, 'tcp', caller);
    return { ...reply, answers: [...reply.answers, ...addressesIn(resolved, this.zoneOptions.maxAnswers)] };
  }

  /** Begins at a random record, so that askers that take the first spread over all. */
  private rotated(reply: ZoneAnswer): ZoneAnswer {
    const { answers } = reply;
    if (answers.length < 2) return reply;
    const start = this.deps.random.int(answers.length);
    return { ...reply, answers: [...answers.slice(start), ...answers.slice(0, start)] };
  }
}

function addressesIn(reply: Buffer | undefined, limit: number): Answer[] {
  if (!reply) return [];
  try {
    const useful = new Set(['A', 'AAAA', 'CNAME']);
    return (decode(reply).answers ?? []).filter(({ type }) => useful.has(type)).slice(0, limit);
  } catch {
    return [];
  }
}
