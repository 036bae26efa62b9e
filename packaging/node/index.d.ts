/** URI parameters of a replicated database; docs/reference.md explains them. */
export interface Parameters {
  listen?: string;
  join?: string | readonly string[];
  /** The cluster key, or a folder with certificates. */
  tls?: string;
  read?: 'local' | 'linearizable';
  timeout?: string | number;
  [name: string]: string | number | readonly string[] | undefined;
}

export interface Options extends Parameters {
  /** The file that is replicated when it is opened by its plain path; with a slash at its end, every database in that directory. */
  database?: string;
}

/** A connection of node:sqlite, better-sqlite3 or bun:sqlite. */
export interface Loader<Result = unknown> {
  loadExtension(path: string): Result;
}

/** A connection of sqlite3, whose own types leave loadExtension out. */
export interface AsynchronousLoader {
  parallelize(): unknown;
}

/** Loads the library through a connection of sqlite3. Open others when the promise is fulfilled. */
export function load(db: AsynchronousLoader, options?: Options): Promise<void>;

/**
 * Loads the library through a connection, such as one to ':memory:'. Connections that are opened from then on can use it.
 *
 * `options` are for drivers that take no URI, and become variables of the environment. They belong to the first call of the
 * process, on the main thread: a later call with other values throws.
 */
export function load<Result>(db: Loader<Result>, options?: Options): Result;

/** The name under which a driver that takes URIs opens the replicated database file. */
export function uri(file: string, parameters?: Parameters): string;

/** The library, for other ways to load it. */
export const path: string;
