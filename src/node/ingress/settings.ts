import type { ForwardAuthPolicy } from './forward-auth-annotations.js';

/** What the machine and its administrator decide about HAProxy's configuration. */
export interface ProxySettings extends ForwardAuthPolicy {
  /** Also listen on IPv6. HAProxy does not start with this on a kernel without IPv6. */
  readonly ipv6?: boolean;
  /** Served to clients that ask for a host without a certificate. */
  readonly defaultCertificate: string;
  /** A target of HAProxy's `log` directive. */
  readonly accessLog?: string | undefined;
  /** Addresses and ranges of proxies whose `X-Forwarded-*` headers are believed. */
  readonly trustedProxies?: readonly string[] | undefined;
  /** Connections from trusted proxies start with a PROXY protocol header. */
  readonly proxyProtocol?: boolean | undefined;
  readonly maxConnections?: number | undefined;
}
