/** Encodes the names of a certificate so that every parser reads exactly the values that were given. */
import 'reflect-metadata';
import { isIP } from 'node:net';
import { Name, SubjectAlternativeNameExtension, type Extension } from '@peculiar/x509';

export interface Subject {
  /** Left out of the certificate when it is empty. */
  readonly commonName: string;
  readonly organizations: readonly string[];
  /** `type` is an object identifier. */
  readonly otherAttributes?: readonly { readonly type: string; readonly value: string }[];
}

export interface CertificateNames extends Subject {
  readonly dnsNames?: readonly string[];
  readonly emails?: readonly string[];
  readonly ips?: readonly string[];
  readonly uris?: readonly string[];
}

/** Control characters end a name early for some readers, and a lone surrogate has no encoding. */
const UNSAFE = /[\p{Cc}\p{Cs}]/u;
const VISIBLE_ASCII = /^[!-~]+$/;

/**
 * The library parses quotes, backslashes and a leading `#` in a plain string, so each value is passed with its string
 * type.
 */
function literal(value: string) {
  if (UNSAFE.test(value)) throw new Error(`the subject has a control character in ${JSON.stringify(value)}`);
  return Name.isPrintableString(value) ? { printableString: value } : { utf8String: value };
}

export function subjectName({ commonName, organizations, otherAttributes = [] }: Subject): Name {
  return new Name([
    ...organizations.map((name) => ({ O: [literal(name)] })),
    ...otherAttributes.map(({ type, value }) => ({ [type]: [literal(value)] })),
    ...(commonName === '' ? [] : [{ CN: [literal(commonName)] }]),
  ]);
}

/** One extension, or none if there are no such names. */
export function alternativeNames({ dnsNames = [], emails = [], ips = [], uris = [] }: CertificateNames): Extension[] {
  const names = [
    ...dnsNames.map((value) => ({ type: 'dns' as const, value })),
    ...emails.map((value) => ({ type: 'email' as const, value })),
    ...ips.map((value) => ({ type: 'ip' as const, value })),
    ...uris.map((value) => ({ type: 'url' as const, value })),
  ];
  const invalid = names.find(({ type, value }) => !VISIBLE_ASCII.test(value) || (type === 'ip' && !isIP(value)));
  if (invalid) throw new Error(`invalid subject alternative name ${JSON.stringify(invalid.value)}`);
  return names.length === 0 ? [] : [new SubjectAlternativeNameExtension(names)];
}
