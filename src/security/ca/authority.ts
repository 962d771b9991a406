/**
 * The cluster's certificate authority. Every full peer holds its key (there are no masters), so any of them can admit
 * others and renew its own certificates. Names and groups are Kubernetes' (its "PKI certificates and requirements"
 * page).
 */
import 'reflect-metadata';
import { isIP } from 'node:net';
import { X509Certificate as NodeCertificate, webcrypto } from 'node:crypto';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  Name,
  Pkcs10CertificateRequest,
  Pkcs10CertificateRequestGenerator,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
  type Extension,
} from '@peculiar/x509';
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { bundleOf } from '../../platform/net/tls-renewals.js';
import { alternativeNames, subjectName, type CertificateNames } from './certificate-names.js';
import { usageExtensions } from './certificate-usages.js';
import { peerUri } from './peer-uri.js';
import {
  BACKDATE_MS,
  certificateHash,
  importKey,
  importPublicKey,
  KEY_ALGORITHM,
  keyMatches,
  newKeyPair,
  SIGNING_ALGORITHM,
} from './pem.js';
import { CA_LIFE_MS, dueEndMs, renewedCertificate } from './renewal.js';

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
/**
 * Certificates are backdated, because clocks differ, and some are hours ahead until they are corrected. An authority
 * is backdated by a year.
 */
const CA_BACKDATE_MS = YEAR_MS;

export interface CertificatePem {
  readonly certPem: string;
  /** PKCS #8; keep it with mode 0600. */
  readonly keyPem: string;
}

export interface ServingRequest {
  readonly nodeName: string;
  /** Addresses at which the peer is reached, besides loopback. */
  readonly addresses: readonly string[];
  /** More DNS names. */
  readonly dnsNames?: readonly string[];
  /** Whose certificate it is: named in it, so that it ends with the peer's membership. */
  readonly peerId?: string;
  /** The ClusterIP of the Service `kubernetes`. */
  readonly serviceIp?: string;
  /** The cluster's DNS domain; `cluster.local` by default. */
  readonly clusterDomain?: string;
  /** Milliseconds; a year by default. */
  readonly lifeMs?: number;
}

export interface ClientRequest {
  readonly commonName: string;
  readonly organizations: readonly string[];
  /** Milliseconds; a year by default. */
  readonly lifeMs?: number;
}

/** The subject and usages of a certificate to be signed. */
export interface SigningOrder {
  readonly names: CertificateNames;
  /** Kubernetes' names, e.g. `client auth` (`certificates.k8s.io/v1 KeyUsage`). */
  readonly usages: readonly string[];
  /** Milliseconds; a year by default. */
  readonly lifeMs?: number;
}

/** The administrator that `admin.kubeconfig` is for. `system:masters` may do everything. */
export const ADMIN: ClientRequest = { commonName: 'kubernetes-admin', organizations: ['system:masters'] };

export class ClusterCa {
  private constructor(
    /** The first certificate. It identifies the CA, also after it has expired. */
    readonly certPem: string,
    readonly keyPem: string,
    private readonly first: X509Certificate,
    private readonly key: webcrypto.CryptoKey,
    private readonly deps: { readonly clock: Clock; readonly random: Random },
    /** The certificate that is valid now. */
    private readonly certificate = first,
  ) {}

  /** What clients must trust: the first certificate, and its renewal if there is one. */
  get bundlePem(): string {
    return this.certificate === this.first ? this.certPem : bundleOf([this.certPem, this.certificate.toString('pem')]);
  }

  /** This CA with the certificate that is due now; the same object if it has that already. */
  async renewed(): Promise<ClusterCa> {
    const { certPem, keyPem, first, key, deps } = this;
    const endMs = dueEndMs(first, deps.clock.nowMs());
    if (endMs === this.certificate.notAfter.getTime()) return this;
    const due = endMs === first.notAfter.getTime() ? first : await renewedCertificate(first, keyPem, endMs);
    return new ClusterCa(certPem, keyPem, first, key, deps, due);
  }

  /** What tokens pin: SHA-256 of the certificate, base64url. */
  get hash(): string {
    return certificateHash(this.certPem);
  }

  /** Makes a new authority, valid for ten years. */
  static async create(deps: { clock: Clock; random: Random }, clusterId: string): Promise<ClusterCa> {
    const { keys, keyPem } = await newKeyPair();
    return ClusterCa.selfSigned(deps, keys, keyPem, new Name([{ CN: ['kubernetes'] }, { OU: [`skein ${clusterId}`] }]));
  }

  /**
   * The authority of a key that is there already, valid for ten years from now. Certificates that it signs are verified
   * by any other of the same key and name.
   */
  static async ofKey(deps: { clock: Clock; random: Random }, keyPem: string, commonName: string): Promise<ClusterCa> {
    const keys = { privateKey: await importKey(keyPem), publicKey: await importPublicKey(keyPem) };
    return ClusterCa.selfSigned(deps, keys, keyPem, new Name([{ CN: [commonName] }]));
  }

  private static async selfSigned(
    deps: { clock: Clock; random: Random },
    keys: webcrypto.CryptoKeyPair,
    keyPem: string,
    name: Name,
  ): Promise<ClusterCa> {
    const nowMs = deps.clock.nowMs();
    const certificate = await X509CertificateGenerator.createSelfSigned({
      serialNumber: serialNumber(deps.random),
      name,
      notBefore: new Date(nowMs - CA_BACKDATE_MS),
      notAfter: new Date(nowMs + CA_LIFE_MS),
      signingAlgorithm: SIGNING_ALGORITHM,
      keys,
      extensions: [
        new BasicConstraintsExtension(true, undefined, true),
        new KeyUsagesExtension(
          KeyUsageFlags.digitalSignature | KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign,
          true,
        ),
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
      ],
    });
    return new ClusterCa(certificate.toString('pem'), keyPem, certificate, keys.privateKey, deps);
  }

  /** Takes an authority from PEM, renewed if that is due. Throws when certificate and key do not belong together. */
  static async load(deps: { clock: Clock; random: Random }, certPem: string, keyPem: string): Promise<ClusterCa> {
    if (!keyMatches(certPem, keyPem)) throw new Error("the cluster's CA certificate and key do not belong together");
    return new ClusterCa(certPem, keyPem, new X509Certificate(certPem), await importKey(keyPem), deps).renewed();
  }

  /**
   * Another CA's name and key, signed by this one: with it, clients that trust only this CA can verify what the other
   * signs.
   */
  async crossSign(otherPem: string): Promise<string> {
    const other = new X509Certificate(otherPem);
    const certificate = await X509CertificateGenerator.create({
      serialNumber: serialNumber(this.deps.random),
      subject: other.subjectName,
      issuer: this.certificate.subjectName,
      notBefore: other.notBefore,
      notAfter: this.certificate.notAfter,
      signingAlgorithm: SIGNING_ALGORITHM,
      publicKey: other.publicKey,
      signingKey: this.key,
      extensions: [...other.extensions, await AuthorityKeyIdentifierExtension.create(this.certificate)],
    });
    return certificate.toString('pem');
  }

  /** A peer's certificate with a new key: it serves the API with it and is the client `system:node:NAME` elsewhere. */
  async issueServing(request: ServingRequest): Promise<CertificatePem> {
    const { keys, keyPem } = await newKeyPair();
    return { certPem: await this.signServing(keys.publicKey, request), keyPem };
  }

  /** The same for a key that stays where it was made. Throws when the request's own signature is wrong. */
  async signServingRequest(csrPem: string, request: ServingRequest): Promise<string> {
    const csr = new Pkcs10CertificateRequest(csrPem);
    if (!(await csr.verify())) throw new Error('the certificate request is not signed by its own key');
    return this.signServing(csr.publicKey, request);
  }

  /** A client certificate with a new key. */
  async issueClient(request: ClientRequest): Promise<CertificatePem> {
    const { keys, keyPem } = await newKeyPair();
    const certPem = await this.sign(keys.publicKey, request.commonName, request.organizations, request.lifeMs, [
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.clientAuth]),
    ]);
    return { certPem, keyPem };
  }

  /**
   * A worker's two certificates, for its key (SubjectPublicKeyInfo). Neither is for both a server and a client, as a
   * peer's is, and the serving one has no host name or address: it is verified by its subject, and cannot stand in for
   * the API. Throws for a key that is not P-256.
   */
  async issueWorker(
    publicKey: Uint8Array,
    { name, groups }: { readonly name: string; readonly groups: readonly string[] },
    lifeMs: number,
  ): Promise<{ readonly client: string; readonly serving: string }> {
    const key = await webcrypto.subtle.importKey('spki', new Uint8Array(publicKey), KEY_ALGORITHM, true, ['verify']);
    const sign = (usage: ExtendedKeyUsage) =>
      this.sign(key, name, groups, lifeMs, [new ExtendedKeyUsageExtension([usage])]);
    return { client: await sign(ExtendedKeyUsage.clientAuth), serving: await sign(ExtendedKeyUsage.serverAuth) };
  }

  /**
   * Signs the key of a certificate request. Nothing else is copied from the request, so the certificate has only the
   * names that the caller has judged. Throws when the request's own signature is wrong, or a name or a use cannot be
   * expressed.
   */
  async signRequest(csrPem: string, { names, usages, lifeMs }: SigningOrder): Promise<string> {
    const csr = new Pkcs10CertificateRequest(csrPem);
    if (!(await csr.verify())) throw new Error('the certificate request is not signed by its own key');
    const nowMs = this.deps.clock.nowMs();
    const endMs = Math.min(nowMs + (lifeMs ?? YEAR_MS), this.certificate.notAfter.getTime());
    const certificate = await X509CertificateGenerator.create({
      serialNumber: serialNumber(this.deps.random),
      subject: subjectName(names),
      issuer: this.certificate.subjectName,
      notBefore: new Date(nowMs - BACKDATE_MS),
      notAfter: new Date(endMs),
      signingAlgorithm: SIGNING_ALGORITHM,
      publicKey: csr.publicKey,
      signingKey: this.key,
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        ...usageExtensions(usages),
        await AuthorityKeyIdentifierExtension.create(this.certificate),
        ...alternativeNames(names),
      ],
    });
    return certificate.toString('pem');
  }

  private signServing(publicKey: Parameters<ClusterCa['sign']>[0], request: ServingRequest): Promise<string> {
    return this.sign(publicKey, `system:node:${request.nodeName}`, ['system:nodes'], request.lifeMs, [
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
      new SubjectAlternativeNameExtension(servingNames(request)),
    ]);
  }

  private async sign(
    publicKey: Pkcs10CertificateRequest['publicKey'] | webcrypto.CryptoKey,
    commonName: string,
    organizations: readonly string[],
    lifeMs: number | undefined,
    extensions: readonly Extension[],
  ): Promise<string> {
    const nowMs = this.deps.clock.nowMs();
    const endMs = Math.min(nowMs + (lifeMs ?? YEAR_MS), this.certificate.notAfter.getTime());
    const certificate = await X509CertificateGenerator.create({
      serialNumber: serialNumber(this.deps.random),
      subject: subjectName({ commonName, organizations }),
      issuer: this.certificate.subjectName,
      notBefore: new Date(nowMs - BACKDATE_MS),
      notAfter: new Date(endMs),
      signingAlgorithm: SIGNING_ALGORITHM,
      publicKey,
      signingKey: this.key,
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature | KeyUsageFlags.keyEncipherment, true),
        await AuthorityKeyIdentifierExtension.create(this.certificate),
        ...extensions,
      ],
    });
    return certificate.toString('pem');
  }
}

/**
 * A key for a peer's certificate and the request that proves it, to be signed by a peer that is in the cluster already.
 */
export async function newServingRequest(nodeName: string): Promise<{ csrPem: string; keyPem: string }> {
  const { keys, keyPem } = await newKeyPair();
  const csr = await Pkcs10CertificateRequestGenerator.create({
    name: new Name([{ O: ['system:nodes'] }, { CN: [`system:node:${nodeName}`] }]),
    keys,
    signingAlgorithm: SIGNING_ALGORITHM,
  });
  return { csrPem: csr.toString('pem'), keyPem };
}

/** Everything a peer's API server may be called. */
function servingNames(request: ServingRequest): { type: 'dns' | 'ip' | 'url'; value: string }[] {
  const domain = request.clusterDomain ?? 'cluster.local';
  const names = new Set([
    request.nodeName,
    'localhost',
    'kubernetes',
    'kubernetes.default',
    'kubernetes.default.svc',
    `kubernetes.default.svc.${domain}`,
    ...(request.dnsNames ?? []),
    '127.0.0.1',
    '::1',
    ...request.addresses,
    ...(request.serviceIp === undefined ? [] : [request.serviceIp]),
  ]);
  const peer = request.peerId === undefined ? [] : [{ type: 'url' as const, value: peerUri(request.peerId) }];
  return [...[...names].map((value) => ({ type: isIP(value) ? ('ip' as const) : ('dns' as const), value })), ...peer];
}

/** Whether a certificate holds everything that it would be given now. More is no reason to make another. */
export function isServingCurrent(certPem: string, request: ServingRequest): boolean {
  const certificate = new NodeCertificate(certPem);
  const held = new Set((certificate.subjectAltName ?? '').split(', '));
  return servingNames(request).every(({ type, value }) => {
    if (type === 'ip') return certificate.checkIP(value) !== undefined;
    return held.has(type === 'url' ? `URI:${value}` : `DNS:${value}`);
  });
}

/** A positive serial number of 127 random bits (RFC 5280 allows 20 bytes). */
function serialNumber(random: Random): string {
  const bytes = random.bytes(16);
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 0x40;
  return Buffer.from(bytes).toString('hex');
}
