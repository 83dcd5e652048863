import { aclsCommand } from "./acls_command.ts";
import { backupCommand } from "./backup_command.ts";
import { benchCommand } from "./bench_command.ts";
import { clusterCommand } from "./cluster_command.ts";
import type { Command } from "./command.ts";
import { consumeCommand } from "./consume_command.ts";
import { demoCommand } from "./demo_command.ts";
import { getCommand } from "./get_command.ts";
import { groupsCommand } from "./groups_command.ts";
import { healthCommand } from "./health_command.ts";
import { keysCommand } from "./keys_command.ts";
import { logCommand, type LogTools } from "./log_command.ts";
import { produceCommand } from "./produce_command.ts";
import { quotasCommand } from "./quotas_command.ts";
import { secretCommand } from "./secret_command.ts";
import { restoreCommand, serveCommand, type StartServer } from "./serve_command.ts";
import { tokensCommand } from "./tokens_command.ts";
import { topicsCommand } from "./topics_command.ts";
import { transactionsCommand } from "./transactions_command.ts";
import { usersCommand } from "./users_command.ts";

/** Returns the commands in the order of `sentinel help`. */
export function allCommands(startServer: StartServer, logTools: LogTools): Command[] {
  return [
    produceCommand,
    consumeCommand,
    getCommand,
    topicsCommand,
    groupsCommand,
    transactionsCommand,
    clusterCommand,
    serveCommand(startServer),
    restoreCommand(startServer),
    backupCommand,
    healthCommand,
    secretCommand,
    tokensCommand,
    keysCommand,
    usersCommand,
    aclsCommand,
    quotasCommand,
    logCommand(logTools),
    benchCommand,
    demoCommand,
  ];
}
