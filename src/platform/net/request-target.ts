/** The target of an HTTP request line (RFC 9112, 3.2) as a URL. */

/**
 * Dot segments are resolved, so authorization and routing must both use the result and never the raw text. A target
 * that begins with `//` is a path, not a host. Undefined for a target that is neither a path nor an HTTP URL.
 */
export function parseRequestTarget(target = '/'): URL | undefined {
  if (!/^(?:\/|https?:\/\/)/i.test(target)) return undefined;
  try {
    return new URL(target.startsWith('/') ? `https://localhost${target}` : target);
  } catch {
    return undefined;
  }
}
