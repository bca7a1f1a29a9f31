// Events of the ledger in plain words. An event that has none here is shown by its name.

import { parameterText, powerText } from "./dao.js";
import { amount, count, words } from "./format.js";

const coins = (units) => `${amount(units)} AIOS`;
const kept = ({ escrow, end }) => `Until epoch ${end}, for ${coins(escrow)}`;
const returned = ({ bond }) => `${coins(bond)} came back`;
const round = (event) => `Round ${event.round}`;
const audited = ({ model, standard }) => `Model ${model} under standard ${standard}`;
const until = ({ deadline }) => `Until block ${deadline}`;
const proposal = (event) => `Proposal ${event.proposal}`;
const channel = (event) => `dao/${event.channel}`;
const moved = (event) => `${channel(event)} has ${event.after === null ? "no model" : `model ${event.after}`}`;
const agent = (event) => `Agent ${event.agent}`;
const paidFor = (event) => `${agent(event)}: ${coins(event.amount)}`;
const member = ({ name, roles }) => `${name}, as ${roles.join(" and ")}`;
const gas = ({ gas_used: used }) => `${count(used)} gas`;

/** Why a contract has failed: `CAUSES` in `types/contracts.py`. */
export const CAUSES = new Map(Object.entries({
  contract_refused: "The contract has refused",
  out_of_gas: "The gas was used up",
  stack_exhausted: "Its functions have called each other too deeply",
  memory_out_of_bounds: "It has used an address outside its memory",
  division_undefined: "It has divided by zero, or the smallest integer by -1",
  indirect_call_wrong: "It has called a pointer that leads to no function of this type",
  unreachable_reached: "It has reached the instruction `unreachable`",
  host_argument_wrong: "It has given the host too many bytes, or a wrong name",
  funds_insufficient: "The sender or the contract does not have the coins that it sends",
  unknown_contract: "There is no contract at this address",
  method_missing: "The contract has no such method",
  reentrancy: "This contract is already running, and cannot be called again",
  calls_too_deep: "More than 8 contracts would run at the same time",
  value_unread: "The method takes no coins",
  read_only: "A policy cannot change anything while it decides",
}));

const DECLINES = {
  inputs_missing: "cannot fetch the rows or the model",
  price_too_low: "the payment is too low",
  cannot_run: "cannot run it",
  node_unreachable: "its node cannot reach the buyer's",
};

/** Why a dispute has refunded a confidential part: the codes in `types/confidential.py`. */
export const REFUNDS = {
  output_wrong: "its worker has lost its bond",
  output_doubted: "some validators found a row wrong",
  output_withheld: "its worker has withheld an output",
};

/** Why a worker has handed work back: `DeclineReason` in `types/compute.py`. */
export const declineText = (reason) => DECLINES[reason] ?? reason;

/** By the type of the event: what happened, and the detail that a person asks for first. */
const HAPPENINGS = {
  ChapterSupported: ["A validator voted for new rules"],
  ChapterAdopted: ["New rules were adopted", ({ epoch }) => `From epoch ${epoch} on`],
  ChapterActivated: ["New rules are in force"],
  ChapterDropped: ["New rules could not be used, and were dropped"],
  EvidenceRecorded: ["A validator contradicted itself, and lost its place", ({ bond }) => `And its bond of ${coins(bond)}`],
  ValidatorRegistered: ["A validator has joined", ({ bond }) => `Bond ${coins(bond)}`],
  ValidatorRetired: ["A validator wants to leave"],
  ValidatorLeft: ["A validator has left", returned],
  ValidatorBacked: ["A contributor lends its influence to a validator"],
  ValidatorAway: ["A validator was off for too long, and gets no seat"],
  ValidatorReturned: ["A validator is back"],
  MembershipSupported: ["A validator voted on a member of the network"],
  MemberAdmitted: ["An account was admitted to the network"],
  MemberRemoved: ["A member was removed from the network"],
  MemberInvited: ["A validator invites a member", (event) => `${member(event)}${event.is_granted ? "" : ": it needs more votes"}`],
  InvitationEnded: ["An invitation has ended", (event) => `${event.name}: ${event.used_by ? "used" : event.is_revoked ? "revoked" : "expired"}`],
  MemberNamed: ["A member got its name and roles", member],
  AllowancePaid: ["The network filled the account of a member", (event) => coins(event.amount)],
  OracleOpened: ["Validators are asked how much bitcoin is dormant"],
  OracleUnsealed: ["Validators publish how much bitcoin is dormant"],
  OracleClosed: ["Validators did not agree how much bitcoin is dormant"],
  DormantAgreed: ["Validators agree how much bitcoin is dormant"],
  DormantRefused: ["A validator reported another amount of dormant bitcoin"],
  SupplyFollowed: ["The supply follows the dormant bitcoin", ({ minted, burned }) => `${coins(minted)} minted, ${coins(burned)} burned`],
  Transferred: ["Coins were sent", ({ amount: units }) => coins(units)],
  WorkerRegistered: ["A worker offers to calculate", ({ bond }) => `Bond ${coins(bond)}`],
  WorkerRetired: ["A worker gets no new work"],
  WorkerLeft: ["A worker has left", returned],
  JobSubmitted: ["A job was submitted", ({ escrow }) => `For ${coins(escrow)}`],
  JobAssigned: ["A worker has got a job", until],
  JobDeclined: ["A worker has handed work back", ({ reason }) => words(declineText(reason))],
  JobDelivered: ["A part of a batch waits for its check"],
  PartDisputed: ["A buyer disputes a confidential part", ({ stage, deadline }) => (
    `Validators ${stage === "accused" ? "read and repeat a row" : "fetch the encrypted output"}, until block ${deadline}`
  )],
  DemandEnded: ["Validators did not find an output withheld", ({ deadline }) => `Its buyer can check it until block ${deadline}`],
  WorkerFined: ["A worker has withheld an output", ({ lost }) => `And lost ${coins(lost)} of its bond`],
  JobSettled: ["A job is done", ({ paid }) => `${coins(paid)} paid`],
  JobRefunded: ["A job was refunded", ({ refunded, code }) => `${coins(refunded)} came back${REFUNDS[code] ? `: ${REFUNDS[code]}` : ""}`],
  TrainingSubmitted: ["A training was ordered", ({ escrow }) => `For at most ${coins(escrow)}`],
  PartAssigned: ["A worker calculates a part of a training", until],
  PartSealed: ["A worker has sealed a part of a training"],
  PartAuditOpened: ["Validators check a part of a training"],
  PartPassed: ["A part of a training has passed", ({ paid }) => `${coins(paid)} to each right worker`],
  TrainingEnded: ["A training has ended", ({ refund }) => `${coins(refund)} came back`],
  AuditOpened: ["Validators repeat a job", until],
  ReportsOpened: ["Validators publish what a job should return"],
  AuditPassed: ["A worker was right"],
  WorkerStruck: ["A worker was wrong, and lost its place", ({ lost }) => `And ${coins(lost)} of its bond`],
  RowsOffered: ["Test rows are offered", ({ bond }) => `Bond ${coins(bond)}`],
  RowsWithdrawn: ["An offer of test rows has ended", returned],
  RowsUsed: ["Test rows were used", ({ paid }) => `${coins(paid)} paid`],
  RowsRefused: ["Test rows could not be used", ({ code }) => words(code)],
  TaskOpened: ["A learning task begins", ({ escrow }) => `With ${coins(escrow)}`],
  RoundOpened: ["A round begins, and workers train", round],
  SeatDeclined: ["A worker does not train in this round", round],
  MaskStepOpened: ["Workers publish shares of their masks", (event) => (
    `${round(event)}, ${event.step === "shares" ? "encrypted for each other" : "to unmask the sums"}`
  )],
  UpdateCommitted: ["A worker has finished its update", round],
  RevealOpened: ["Workers send their updates", round],
  InspectOpened: ["Validators look at the updates", round],
  SealOpened: ["Validators calculate the new model", round],
  AttestOpened: ["Validators publish the new model", round],
  UpdateRefused: ["An update was refused", ({ code }) => words(code)],
  UpdateMissed: ["An update came too late, because blocks were full", round],
  BondsReturned: ["Workers got their bonds back", round],
  AttestationRefused: ["A validator had another result than the others", round],
  RoundSettled: ["A round is finished, and its workers are paid", round],
  RoundVoided: ["A round made no model", ({ code }) => words(code)],
  TaskFinished: ["A learning task is finished", ({ refunded }) => `${coins(refunded)} came back`],
  ModelRecorded: ["A model was recorded", ({ name, version }) => `${name}@${version}`],
  StandardPublished: ["A fairness standard was published", ({ name, number }) => `${name}, number ${number}`],
  AuditOrdered: ["A fairness audit was ordered", (event) => `${audited(event)}, for ${coins(event.price)}`],
  AuditEnded: ["A fairness audit has ended", (event) => `${audited(event)}${event.is_settled ? "" : ": validators did not agree in time"}`],
  ContractDeployed: ["A contract was deployed", gas],
  ContractReturned: ["A contract has finished a call", (event) => `${event.method}, for ${gas(event)}`],
  ContractEmitted: ["A contract has reported an event", ({ name }) => name],
  ContractFailed: ["A contract has failed, so only the fee was paid", ({ cause }) => CAUSES.get(cause) ?? words(cause)],
  ProposalSubmitted: ["A proposal was made", proposal],
  VoteCast: ["A vote was cast", (event) => `${proposal(event)}: ${event.support}, with ${powerText(event.power)}`],
  VotesDelegated: ["An account has chosen who votes with its influence", ({ delegate }) => (delegate === null ? "It votes itself" : "")],
  ProposalExtended: ["A late vote has extended the time to vote", (event) => `${proposal(event)}, until block ${event.deadline}`],
  ProposalCancelled: ["A proposal was taken back", proposal],
  ProposalExecuted: ["A proposal was executed", proposal],
  TreasuryFunded: ["Coins for the DAO went to the treasury", ({ amount: units }) => coins(units)],
  TreasurySpent: ["The treasury has paid", ({ amount: units }) => coins(units)],
  ParameterChanged: ["The DAO has changed a parameter", ({ name, after }) => `${name} is ${parameterText(name, after)} from the next epoch on`],
  GateChanged: ["The DAO has set the gate of a channel", channel],
  ModelPromoted: ["The DAO has promoted a model", moved],
  ModelRolledBack: ["The DAO has rolled a model back", moved],
  ModelRetired: ["The DAO has retired a model", (event) => `Model ${event.model}, from ${channel(event)}`],
  TaskStopped: ["The DAO has cancelled a learning task"],
  DaoCalled: ["The DAO has called a contract", ({ call }) => call.method],
  AgentRegistered: ["An agent was registered", (event) => `${agent(event)}, ${event.name}, with a bond of ${coins(event.bond)}`],
  AgentRetired: ["An agent has retired", (event) => `${agent(event)}; disputes are possible until block ${event.free}`],
  AgentBondWithdrawn: ["The bond of an agent was taken back", (event) => `${agent(event)}: ${returned(event)}`],
  DepositFunded: ["Coins were locked for the calls of an agent", paidFor],
  DepositWithdrawn: ["The rest of a deposit came back", paidFor],
  VoucherCollected: ["An agent was paid for its calls", paidFor],
  DisputeOpened: ["Validators repeat an answer of an agent, or try its model", (event) => `${agent(event)}, for ${coins(event.price)}`],
  DisputeEnded: ["The dispute of an answer has ended, or the trial of a model", (event) => (
    `${agent(event)}: ${event.status}${event.reward === "0" ? "" : `, and the challenger gets ${coins(event.reward)}`}`
  )],
  StudySubmitted: ["A study was submitted", ({ sites, budget }) => `To ${sites.length} sites, with ${coins(budget)}`],
  SiteResponded: ["A site has responded in a study"],
  StudyStepOpened: ["A step of a study begins", ({ step }) => `Step ${step}`],
  StudyEnded: ["A study has ended", ({ status }) => words(status)],
  DatasetRegistered: ["A dataset was registered"],
  CheckOrdered: ["A check of a data card was ordered", ({ surcharge, deposit }) => `For ${coins(surcharge)}, deposit ${coins(deposit)}`],
  CheckersDrawn: ["Validators were drawn to check a data card"],
  CardChecked: ["A validator has checked a data card", ({ finding }) => words(finding)],
  CheckEnded: ["The check of a data card has ended"],
  StorageOffered: ["A node offers storage", ({ bond }) => `Bond ${coins(bond)}`],
  StorageWithdrawn: ["A storage provider gets no new files", ({ code }) => words(code)],
  ProviderLeft: ["A storage provider has left", returned],
  DealOpened: ["A file is to be stored", kept],
  DealExtended: ["A file is kept for longer", kept],
  FileGranted: ["Somebody was allowed to read a file"],
  GrantRevoked: ["Somebody may no longer read a file"],
  DealEnded: ["A file is no longer stored", ({ refunded }) => `${coins(refunded)} came back`],
  ColumnAssigned: ["A provider was drawn for a part of a file", until],
  ColumnStored: ["A provider has stored a part of a file"],
  ColumnLost: ["A provider has lost a part of a file", ({ lost }) => `And ${coins(lost)} of its bond`],
  StorageProven: ["A provider has proven that it stores its files", ({ paid }) => `${coins(paid)} paid`],
  ChallengeMissed: ["A provider has not proven that it stores its files", ({ forfeited }) => `${coins(forfeited)} not paid`],
  EpochClosed: ["An epoch has ended"],
  RewardPaid: ["A contributor was paid", ({ amount: units, epoch }) => `${coins(units)} for epoch ${epoch}`],
  EpochPaid: ["All rewards of an epoch are paid", ({ epoch }) => `Epoch ${epoch}`],
};

/** What happened, by the type of an event. */
export const happening = (type) => HAPPENINGS[type]?.[0] ?? words(type);

export const detail = (event) => HAPPENINGS[event.type]?.[1]?.(event) ?? "";
