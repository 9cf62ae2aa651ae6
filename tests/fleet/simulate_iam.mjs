// Prints whether identity policies allow a call: `true` or `false`. The argument is a JSON file with both.
import fs from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";

const require = createRequire(`${process.env.XDG_CACHE_HOME ?? `${os.homedir()}/.cache`}/failoverd/node/`);
const { runSimulation } = require("@cloud-copilot/iam-simulate");
const { account, policies, action, resources, context } = JSON.parse(fs.readFileSync(process.argv[2], "utf8"));

// The default policy of a KMS key leaves the decision to the account's identity policies.
const keyPolicy = {
  Version: "2012-10-17",
  Statement: [{ Effect: "Allow", Principal: { AWS: `arn:aws:iam::${account}:root` }, Action: "kms:*", Resource: "*" }],
};

async function isAllowed(resource) {
  const response = await runSimulation(
    {
      identityPolicies: policies.map((policy, index) => ({ name: `policy-${index}`, policy })),
      serviceControlPolicies: [],
      resourceControlPolicies: [],
      resourcePolicy: action.startsWith("kms:") ? keyPolicy : undefined,
      request: {
        principal: `arn:aws:iam::${account}:role/failoverd`,
        action,
        // Always the own account, or a foreign resource would be denied whatever the identity policies say.
        resource: { resource, accountId: account },
        contextVariables: context,
      },
    },
    {},
  );
  if (response.resultType === "error") throw new Error(JSON.stringify(response.errors));
  return response.overallResult === "Allowed";
}

console.log((await Promise.all(resources.map(isAllowed))).every(Boolean));
