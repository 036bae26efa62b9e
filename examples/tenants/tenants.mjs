// Opens the database of each tenant. Opening a file creates it, so a further database, the catalog, says which tenants exist.
import { join } from 'node:path';

import { uri } from 'sqlite-quorum';
import { createClient, retry } from 'sqlite-quorum/async';

import { CATALOG_MIGRATIONS, TENANT_MIGRATIONS, migrate } from './migrations.mjs';

/** @import { Client } from 'sqlite-quorum/async' */

/** Options for retry(). Every transaction of this application is idempotent, so it may be repeated after an unknown outcome, too. */
export const RETRY = { idempotent: true, timeout: 10_000 };

/**
 * True if the name is safe as part of a file name.
 * @param {string} name
 */
export function isTenantName(name) {
  return /^[a-z0-9][a-z0-9-]{0,62}$/.test(name);
}

/**
 * Returns the name of a tenant's database, as dqlite_databases lists it.
 * @param {string} name
 */
export function fileOf(name) {
  if (!isTenantName(name)) throw new RangeError(`invalid tenant name ${JSON.stringify(name)}`);
  return `tenant-${name}.db`;
}

export class Tenants {
  #directory;

  /**
   * The tenants whose schema is current. They can all stay here, because clients share a limited number of connections.
   * @type {Map<string, Promise<Client>>}
   */
  #clients = new Map();

  /**
   * Waits for the cluster without a limit, because this process runs a node that the other machines may need for their majority.
   * @param {string} directory
   */
  static async open(directory) {
    const tenants = new Tenants(directory);
    await retry(() => migrate(tenants.catalog, CATALOG_MIGRATIONS), { ...RETRY, timeout: Infinity });
    return tenants;
  }

  /** @param {string} directory */
  constructor(directory) {
    this.#directory = directory;
    this.catalog = createClient({ url: uri(join(directory, 'catalog.db')) });
  }

  /**
   * Creates a tenant unless it exists.
   * @param {string} name
   */
  async create(name) {
    await this.#client(name);
    await retry(() => this.catalog.execute('INSERT INTO tenant(name) VALUES(?) ON CONFLICT DO NOTHING', [name]), RETRY);
  }

  /**
   * Returns the client of a tenant, or undefined if no machine has created that tenant.
   * @param {string} name
   */
  async find(name) {
    const { rows } = await retry(() => this.catalog.execute('SELECT 1 FROM tenant WHERE name = ?', [name]), RETRY);
    return rows.length > 0 ? this.#client(name) : undefined;
  }

  /** Throws unless this machine is in contact with a majority, which every read needs by default. */
  async check() {
    await this.catalog.execute('SELECT 1 FROM tenant LIMIT 1');
  }

  async close() {
    for (const client of this.#clients.values()) await (await client).close();
    await this.catalog.close();
  }

  /**
   * Concurrent requests share one attempt to open a tenant. If it fails, the next request tries again.
   * @param {string} name
   */
  #client(name) {
    return this.#clients.getOrInsertComputed(name, () => this.#openAndMigrate(name).catch((error) => {
      this.#clients.delete(name);
      throw error;
    }));
  }

  /** @param {string} name */
  async #openAndMigrate(name) {
    const client = createClient({ url: uri(join(this.#directory, fileOf(name))) });
    try {
      await retry(() => migrate(client, TENANT_MIGRATIONS), RETRY);
      return client;
    } catch (error) {
      await client.close();
      throw error;
    }
  }
}
