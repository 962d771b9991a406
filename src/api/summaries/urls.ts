/** URLs as people would type them. Pure. */

export interface RoutedUrl {
  /** `NAMESPACE/NAME` of the Service that answers. */
  readonly service: string;
  readonly url: string;
}

const STANDARD_PORTS = new Map([
  ['http', 80],
  ['https', 443],
]);

export const bracketed = (host: string): string => (host.includes(':') ? `[${host}]` : host);

export const urlOf = (scheme: string, host: string, port: number | undefined, path: string): string =>
  `${scheme}://${bracketed(host)}${port === undefined || port === STANDARD_PORTS.get(scheme) ? '' : `:${port}`}${path}`;
