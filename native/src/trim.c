/*
 * A Node.js addon with one function, which returns the C library's free memory to the kernel. By itself glibc returns
 * only what is free at the end of its heap. The symbols come from the process, so no headers or libraries are needed.
 */
typedef void *handle;
typedef handle (*callback)(handle env, handle info);

/* Absent from other C libraries. */
extern int malloc_trim(unsigned long pad) __attribute__((weak));
extern int napi_create_function(handle env, const char *name, unsigned long length, callback call, void *data,
                                handle *result);

static handle trim(handle env, handle info) {
  if (malloc_trim) malloc_trim(0);
  return 0;
}

/* The module exports the function itself. */
handle napi_register_module_v1(handle env, handle exports) {
  handle function = 0;
  napi_create_function(env, "trim", 4, trim, 0, &function);
  return function;
}
