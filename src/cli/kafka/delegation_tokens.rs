//! `kafka-delegation-tokens`: creates, renews, ends and prints delegation tokens (KIP-48).

use super::connection::ConnectionArgs;
use super::java_exceptions::in_words;
use super::{ToolResult, print};
use crate::base64;
use crate::secret_text::SecretText;
use crate::table::{Layout, fixed, joined};
use bytes::Bytes;
use clap::Parser;
use coreline_client::Admin;
use coreline_client::tokens::Token;
use coreline_connection::Client;
use coreline_formats::{Error, failure};
use coreline_security::Principal;
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// Create, renew, expire and describe delegation tokens.
#[derive(Debug, Parser)]
#[command(name = "kafka-delegation-tokens", version)]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Create a token.
    #[arg(long)]
    create: bool,
    /// Renew a token.
    #[arg(long)]
    renew: bool,
    /// Expire a token.
    #[arg(long)]
    expire: bool,
    /// Print the tokens of --owner-principal.
    #[arg(long)]
    describe: bool,
    /// The owner of the token, such as User:alice; by default the authenticated user. With --describe, may be repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    owner_principal: Vec<String>,
    /// A principal that may also renew the token; may be repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    renewer_principal: Vec<String>,
    /// The maximum lifetime of the token; -1 for the broker's maximum.
    #[arg(long, allow_negative_numbers = true, value_name = "MS")]
    max_life_time_period: Option<i64>,
    /// The renewal period, from now; -1 for the broker's default.
    #[arg(long, allow_negative_numbers = true, value_name = "MS")]
    renew_time_period: Option<i64>,
    /// The time until the token expires; -1 expires it immediately.
    #[arg(long, allow_negative_numbers = true, value_name = "MS")]
    expiry_time_period: Option<i64>,
    /// The HMAC of the token, as printed by --create.
    #[arg(long)]
    hmac: Option<SecretText>,
}

pub(super) fn run(args: &Args) -> ToolResult {
    check(args)?;
    let (owners, renewers) = (parse_principals(&args.owner_principal)?, parse_principals(&args.renewer_principal)?);
    if args.create {
        return create(&mut args.connection.connect()?, args, &owners, renewers);
    }
    if args.describe {
        return describe(&mut args.connection.connect()?, &owners);
    }
    let text = args.hmac.as_ref().map_or("", |hmac| hmac.0.as_str());
    let hmac: Bytes = base64::decode(text).ok_or("--hmac: expected base64, as printed by --create")?.into();
    let mut client = args.connection.connect()?;
    let (done, until_ms) = if args.renew {
        let period = args.renew_time_period.unwrap_or(-1);
        print(&format!("Calling renew token operation with hmac :{text} , renew-time-period :{period}\n"));
        ("renew", Admin::new(&mut client).renew_token(hmac, period, in_words)?)
    } else {
        let period = args.expiry_time_period.unwrap_or(-1);
        print(&format!("Calling expire token operation with hmac :{text} , expire-time-period :{period}\n"));
        ("expire", Admin::new(&mut client).expire_token(hmac, period, in_words)?)
    };
    // As Kafka's tool, without an end of the line.
    print(&format!("Completed {done} operation. New expiry date : {}", date(until_ms)));
    Ok(())
}

/// Checks which flags are used together. The messages are Kafka's.
fn check(args: &Args) -> ToolResult {
    if [args.create, args.renew, args.expire, args.describe].iter().filter(|is_set| **is_set).count() != 1 {
        return Err("Command must include exactly one action: --create, --renew, --expire or --describe".into());
    }
    let flags = [
        ("command-config", args.connection.command_config.is_some()),
        ("owner-principal", !args.owner_principal.is_empty()),
        ("renewer-principal", !args.renewer_principal.is_empty()),
        ("max-life-time-period", args.max_life_time_period.is_some()),
        ("renew-time-period", args.renew_time_period.is_some()),
        ("expiry-time-period", args.expiry_time_period.is_some()),
        ("hmac", args.hmac.is_some()),
    ];
    let has = |flag: &&&str| flags.iter().any(|(known, is_set)| known == *flag && *is_set);
    let (action, required, excluded): (&str, &[&str], &[&str]) = if args.create {
        ("create", &["max-life-time-period"], &["hmac", "renew-time-period", "expiry-time-period"])
    } else if args.renew {
        let excluded = &["renewer-principal", "max-life-time-period", "expiry-time-period", "owner-principal"];
        ("renew", &["hmac", "renew-time-period"], excluded)
    } else if args.expire {
        ("expire", &["hmac", "expiry-time-period"], &["max-life-time-period", "renew-time-period", "owner-principal"])
    } else {
        ("describe", &[], &["renew-time-period", "max-life-time-period", "hmac", "expiry-time-period"])
    };
    if let Some(missing) = ["command-config"].iter().chain(required).find(|flag| !has(flag)) {
        return Err(failure!("Missing required argument \"[{missing}]\""));
    }
    match excluded.iter().find(has) {
        Some(wrong) => Err(failure!("Option \"[{action}]\" can't be used with option \"[{wrong}]\"")),
        None => Ok(()),
    }
}

fn parse_principals(texts: &[String]) -> Result<Vec<Principal>, Error> {
    let parse = |text: &String| {
        Principal::parse(text.trim())
            .ok_or_else(|| failure!("expected a string in format principalType:principalName but got {}", text.trim()))
    };
    texts.iter().map(parse).collect()
}

fn create(client: &mut Client, args: &Args, owners: &[Principal], renewers: Vec<Principal>) -> ToolResult {
    let lifetime = args.max_life_time_period.unwrap_or(-1);
    let shown = list(&renewers);
    print(&format!("Calling create token operation with renewers :{shown} , max-life-time-period :{lifetime}\n"));
    let token = Admin::new(client).create_token(owners.first(), renewers, lifetime, in_words)?;
    let shown = table(std::slice::from_ref(&token));
    print(&format!("Created delegation token with tokenId : {}\n{shown}", token.id));
    Ok(())
}

fn describe(client: &mut Client, owners: &[Principal]) -> ToolResult {
    if owners.is_empty() {
        print("Calling describe token operation for current user.\n");
        // Kafka's tool does not say so.
        tracing::warn!("without --owner-principal, such as User:alice, brokers find no tokens");
    } else {
        print(&format!("Calling describe token operation for owners: {}\n", list(owners)));
    }
    let tokens = Admin::new(client).describe_tokens(owners, in_words)?;
    print(&format!("Total number of tokens : {}{}", tokens.len(), table(&tokens)));
    Ok(())
}

/// Formats principals as Java prints a list.
fn list(principals: &[Principal]) -> String {
    format!("[{}]", joined(principals, ", "))
}

/// Formats a time as Kafka's tool does: local, without seconds.
fn date(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms).unwrap_or_default().to_zoned_datetime(TimeZone::system());
    time.strftime("%Y-%m-%dT%H:%M").to_string()
}

/// Formats tokens. As in Kafka's tool, an empty line comes before each row.
fn table(tokens: &[Token]) -> String {
    let columns = [
        ("TOKENID", 15),
        ("HMAC", 30),
        ("OWNER", 15),
        ("REQUESTER", 15),
        ("RENEWERS", 25),
        ("ISSUEDATE", 15),
        ("EXPIRYDATE", 15),
        ("MAXDATE", 15),
    ];
    let row = |Token { id, hmac, owner, requester, renewers, times }: &Token| {
        let [issued, expires, max] = times.map(date);
        [
            id.clone(),
            base64::encode(hmac),
            owner.to_string(),
            requester.to_string(),
            list(renewers),
            issued,
            expires,
            max,
        ]
    };
    let table = Layout::Padded.table(&columns.map(|(title, width)| fixed(title, width)), tokens.iter().map(row));
    table.lines().map(|line| format!("\n{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(line: &str) -> ToolResult {
        let line = format!("kafka-delegation-tokens --bootstrap-server b:1 {line}");
        check(&Args::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{error}")))
    }

    #[test]
    fn flags_are_checked_as_in_kafka() {
        for line in [
            "--command-config f --create --max-life-time-period -1 --renewer-principal User:b",
            "--command-config f --renew --hmac aa --renew-time-period -1",
            "--command-config f --expire --hmac aa --expiry-time-period 5",
            "--command-config f --describe --owner-principal User:a",
        ] {
            assert_eq!(checked(line), Ok(()), "{line}");
        }
        for (line, expected) in [
            ("", "Command must include exactly one action: --create, --renew, --expire or --describe"),
            ("--create --describe", "Command must include exactly one action"),
            ("--describe", "Missing required argument \"[command-config]\""),
            ("--command-config f --create", "Missing required argument \"[max-life-time-period]\""),
            ("--command-config f --renew --renew-time-period 1", "Missing required argument \"[hmac]\""),
            ("--command-config f --describe --hmac aa", "Option \"[describe]\" can't be used with option \"[hmac]\""),
            (
                "--command-config f --expire --hmac aa --expiry-time-period 1 --owner-principal User:a",
                "Option \"[expire]\" can't be used with option \"[owner-principal]\"",
            ),
        ] {
            let why = checked(line).expect_err(expected);
            assert!(why.message().starts_with(expected), "{line}: {why}");
        }
    }

    #[test]
    fn tokens_are_printed_like_kafkas() {
        let user = Principal::user;
        let token = Token {
            id: "t".to_owned(),
            hmac: Bytes::from_static(b"foobar"),
            owner: user("alice"),
            requester: user("bob"),
            renewers: vec![user("c"), user("d")],
            times: [0, 60_000, 120_000],
        };
        let out = table(&[token]);
        let lines: Vec<&str> = out.split('\n').collect();
        let header = "TOKENID         HMAC                           OWNER           REQUESTER       \
                      RENEWERS                  ISSUEDATE       EXPIRYDATE      MAXDATE        ";
        assert_eq!((lines[0], lines[1], lines[2], lines.len()), ("", header, "", 5));
        let row =
            "t               Zm9vYmFy                       User:alice      User:bob        [User:c, User:d]          ";
        assert!(lines[3].starts_with(row), "{}", lines[3]);
        // The time zone is that of the machine.
        assert_eq!((lines[3].len(), date(0).len()), (row.len() + 16 + 1 + 16 + 1 + 16, 16));
    }
}
