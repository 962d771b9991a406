const UNAVAILABLE =
  /invalid CapDrop: capability not supported by your kernel or not available in the current environment: "CAP_(\w{1,32})"/;

/**
 * Creates a container that drops the named capabilities (without `CAP_`). A recent Docker Engine refuses to drop one
 * that it lacks itself, as it may in a system container. No container can have that one, so `create` is repeated
 * without it. Only the engine knows what it lacks: this process may be more confined.
 */
export async function dropping<T>(
  names: readonly string[],
  create: (names: readonly string[]) => Promise<T>,
): Promise<T> {
  try {
    return await create(names);
  } catch (error) {
    const lacking = error instanceof Error ? UNAVAILABLE.exec(error.message)?.[1] : undefined;
    const others = names.filter((name) => name !== lacking);
    if (others.length === names.length) throw error;
    return dropping(others, create);
  }
}
