// The other side of test_dotnet_frameworks.py, which puts the manual's blocks in place of the lines "// PRINTED ...".

using System.Diagnostics;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;
using Shop;

// The frameworks start no activity unless something listens. RabbitMQ.Client's own would carry a trace in their place.
ActivitySource.AddActivityListener(new()
{
    ShouldListenTo = source => source.Name is "MassTransit" or "Wolverine",
    Sample = (ref _) => ActivitySamplingResult.AllDataAndRecorded,
});

var brokerUrl = new Uri(Environment.GetEnvironmentVariable("BROKER_URL")!);
var connectionString = Environment.GetEnvironmentVariable("CONNECTION_STRING")!;
var builder = Host.CreateApplicationBuilder();
builder.Services.AddSingleton(NpgsqlDataSource.Create(connectionString));

await (args[0] switch
{
    "masstransit" => MassTransitService.Run(builder, brokerUrl, args[1]),
    "wolverine" => WolverineService.Run(builder, brokerUrl, connectionString),
    "easynetq" => EasyNetQService.Run(builder, brokerUrl),
    _ => throw new ArgumentException($"Unknown framework {args[0]}."),
});
