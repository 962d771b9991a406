/** Gets a certificate from an ACME issuer (RFC 8555) by HTTP-01 or DNS-01, with `acme-client`. */
import { Agent } from 'node:https';
import { rootCertificates } from 'node:tls';
import type { Client } from 'acme-client';
import { errorText } from '../../../../base/log.js';
import { trusting } from '../../../../base/ca-bundle.js';

export interface IssuerSettings {
  /** URL of the issuer's directory. */
  readonly server: string;
  readonly email?: string | undefined;
  /** Authorities in PEM that the issuer's own certificate may come from, beside the usual ones. */
  readonly ca?: string | undefined;
  /** External account binding, for issuers that want one. */
  readonly binding?: { readonly kid: string; readonly hmacKey: string } | undefined;
  readonly accountKey: string;
  /** The hosts to validate by DNS-01; the others are validated by HTTP-01. */
  readonly byDns?: readonly string[];
}

/**
 * Publishes the answers to HTTP-01 challenges, by token, and to DNS-01 challenges, by host; returns once they can be
 * seen.
 */
export type Publish = (http: ReadonlyMap<string, string>, dns: ReadonlyMap<string, string>) => Promise<void>;

export interface Issued {
  /** The certificate with its chain. */
  readonly certificate: string;
  readonly key: string;
}

export interface AcmeIssuer {
  newAccountKey(): Promise<string>;
  /**
   * `replaces` is the certificate that is renewed, in PEM. Throws {@link RateLimitedError} when the server asks to
   * wait, and {@link NamesError}.
   */
  issue(settings: IssuerSettings, hosts: readonly string[], publish: Publish, replaces?: string): Promise<Issued>;
  /** When the server wants a certificate renewed (RFC 9773); undefined if it does not offer that. */
  renewalWindow(
    settings: Pick<IssuerSettings, 'server' | 'ca'>,
    certificate: string,
  ): Promise<RenewalWindow | undefined>;
}

export interface RenewalWindow {
  readonly startMs: number;
  readonly endMs: number;
}

export class RateLimitedError extends Error {
  readonly code = 'ERR_ACME_RATE_LIMITED';

  constructor(
    message: string,
    /** The `Retry-After` header: seconds or an HTTP date. */
    readonly retryAfter: string,
  ) {
    super(message);
  }
}

/** The server has refused some of an order's names, or could not validate them. It may accept the others. */
export class NamesError extends Error {
  readonly code = 'ERR_ACME_NAMES';

  /** `reasons` has the server's words by host. */
  constructor(readonly reasons: ReadonlyMap<string, string>) {
    super(Array.from(reasons, ([host, why]) => `${host}: ${why}`).join('; '));
  }
}

/** Throws a {@link NamesError} with all the hosts for which `work` has failed. */
async function forEachName<T extends { readonly host: string }>(all: readonly T[], work: (one: T) => Promise<unknown>) {
  const reasons = new Map<string, string>();
  const attempt = (one: T) =>
    work(one).catch((error: unknown) => {
      if (error instanceof RateLimitedError) throw error;
      reasons.set(one.host, errorText(error));
    });
  await Promise.all(all.map(attempt));
  if (reasons.size > 0) throw new NamesError(reasons);
}

const TIMEOUT_MS = 30_000;
const POLL = { backoffAttempts: 12, backoffMin: 500, backoffMax: 10_000 } as const;

export const acmeIssuer: AcmeIssuer = {
  async newAccountKey() {
    const { crypto } = await load();
    return String(await crypto.createPrivateEcdsaKey());
  },

  async renewalWindow({ server, ca }, certificate) {
    const { axios } = await loadFor(ca);
    const { renewalInfo } = (await axios.get<{ renewalInfo?: unknown }>(server)).data;
    const id = await certificateId(certificate);
    if (typeof renewalInfo !== 'string' || id === undefined) return undefined;
    const url = `${renewalInfo.replace(/\/$/, '')}/${id}`;
    const { suggestedWindow } = (await axios.get<{ suggestedWindow?: { start?: string; end?: string } }>(url)).data;
    const [startMs, endMs] = [Date.parse(suggestedWindow?.start ?? ''), Date.parse(suggestedWindow?.end ?? '')];
    return startMs <= endMs ? { startMs, endMs } : undefined;
  },

  async issue({ server, email, ca, binding, accountKey, byDns = [] }, hosts, publish, replaces) {
    const { Client: AcmeClient, crypto, axios } = await loadFor(ca);
    const client = new AcmeClient({
      directoryUrl: server,
      accountKey,
      ...POLL,
      ...(binding ? { externalAccountBinding: binding } : {}),
    });
    await register(client, axios, email === undefined ? [] : [`mailto:${email}`]);
    const replaced = replaces === undefined ? undefined : await certificateId(replaces);
    const order = await createOrder(client, hosts, replaced).catch(async (error: unknown) => {
      // The library does not pass on which names the server has refused, so each is ordered by itself.
      const names = error instanceof RateLimitedError || hosts.length === 1 ? [] : hosts.map((host) => ({ host }));
      await forEachName(names, ({ host }) => createOrder(client, [host], undefined));
      throw error;
    });
    const open = (await client.getAuthorizations(order)).filter(({ status }) => status !== 'valid');
    const challenges = open.map(({ identifier, wildcard, challenges: offered }) => {
      const host = (wildcard === true ? '*.' : '') + identifier.value;
      const wanted = byDns.includes(host) ? 'dns-01' : 'http-01';
      const challenge = offered.find(({ type }) => type === wanted);
      if (!challenge) throw new Error(`the ACME server offers no ${wanted.toUpperCase()} challenge for ${host}`);
      return { host, challenge };
    });
    const [http, dns] = [new Map<string, string>(), new Map<string, string>()];
    for (const { host, challenge } of challenges) {
      const answer = await client.getChallengeKeyAuthorization(challenge);
      if (challenge.type === 'dns-01') dns.set(host, answer);
      else http.set(challenge.token, answer);
    }
    await publish(http, dns);
    await forEachName(challenges, async ({ challenge }) => {
      await client.completeChallenge(challenge);
      await client.waitForValidStatus(challenge);
    });
    const [key, request] = await crypto.createCsr({ altNames: [...hosts] }, await crypto.createPrivateEcdsaKey());
    const final = await client.finalizeOrder(order, request);
    return { certificate: await client.getCertificate(final), key: String(key) };
  },
};

/**
 * An order that names the certificate it replaces is exempt from rate limits. The server may refuse that, for example
 * for another account.
 */
async function createOrder(client: Client, hosts: readonly string[], replaces: string | undefined) {
  const order = { identifiers: hosts.map((value) => ({ type: 'dns', value })) };
  if (replaces === undefined) return client.createOrder(order);
  const renewal = { ...order, replaces };
  return client.createOrder(renewal).catch((error: unknown) => {
    if (error instanceof RateLimitedError) throw error;
    return client.createOrder(order);
  });
}

const certificateId = async (pem: string) => (await import('./certificate-id.js')).certificateId(pem);

/** An account that is there is only changed where it differs: issuers refuse changes that are none. */
async function register(client: Client, http: Http, contact: string[]): Promise<void> {
  const present = await existingAccount(client, http);
  if (!present) await client.createAccount({ termsOfServiceAgreed: true, ...(contact.length > 0 ? { contact } : {}) });
  else if (String(present.contact ?? []) !== String(contact)) await client.updateAccount({ contact });
}

type Http = Awaited<ReturnType<typeof load>>['axios'];

class NoAccountError extends Error {
  readonly code = 'ERR_NO_ACCOUNT';
}

/**
 * The client's errors have only the issuer's text; what they mean is in the type of its answer (RFC 8555, 6.7 and
 * 7.3.1).
 */
async function existingAccount(client: Client, { interceptors }: Http) {
  const reading = interceptors.response.use((response) => {
    const { type } = (response.data ?? {}) as { readonly type?: unknown };
    if (type === 'urn:ietf:params:acme:error:accountDoesNotExist') throw new NoAccountError();
    return response;
  });
  try {
    return await client.createAccount({ onlyReturnExisting: true });
  } catch (error) {
    if (error instanceof NoAccountError) return undefined;
    throw error;
  } finally {
    interceptors.response.eject(reading);
  }
}

/**
 * The module is loaded when the first certificate is requested; most clusters never request one. `overrides` in
 * package.json gives it skein's own `@peculiar/x509`, because two versions share a registry and break each other.
 */
async function load() {
  await import('reflect-metadata');
  return (await import('acme-client')).default;
}

let configured = false;

async function loadFor(ca: string | undefined) {
  const library = await load();
  const { axios } = library;
  axios.defaults.httpsAgent = ca === undefined ? undefined : new Agent(trusting(...rootCertificates, ca));
  if (configured) return library;
  configured = true;
  axios.defaults.timeout = TIMEOUT_MS;
  // The library's handlers only retry. They sleep through `Retry-After`, which can be days, and crash if a server does
  // not answer, which hides the reason. The controller schedules retries.
  axios.interceptors.request.clear();
  axios.interceptors.response.clear();
  const rejectIfLimited = (response: AxiosResponse | undefined) => {
    const retryAfter: unknown = response?.headers['retry-after'];
    if (!response || ![429, 503].includes(response.status) || typeof retryAfter !== 'string') return;
    const { detail = `HTTP ${response.status}` } = (response.data ?? {}) as { readonly detail?: string };
    throw new RateLimitedError(`the ACME server asks to wait: ${detail}`, retryAfter);
  };
  axios.interceptors.response.use(
    (response) => {
      rejectIfLimited(response);
      return response;
    },
    (error: { readonly response?: AxiosResponse }) => {
      rejectIfLimited(error.response);
      throw error;
    },
  );
  return library;
}

interface AxiosResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly data: unknown;
}
