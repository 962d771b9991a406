/** A JWT's claims, not verified; nothing for other tokens. */
export function claimsOf(token: string | undefined): Readonly<Record<string, unknown>> {
  const claims = token?.split('.')[1] ?? '';
  try {
    return { ...(JSON.parse(atob(claims.replaceAll('-', '+').replaceAll('_', '/'))) as object) };
  } catch {
    return {};
  }
}

/** The namespace of a token's ServiceAccount; undefined for other users. */
export const homeOf = (token: string | undefined): string | undefined =>
  /^system:serviceaccount:([^:]+):/.exec(String(claimsOf(token)['sub']))?.[1];

/** The holder of a grant by the name of the grant, and any other user as the API names them. */
export const userText = (user: string): string => user.replace(/^system:serviceaccount:skein-access:/, '');
