using System.Text.Json;
using EasyNetQ;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Shop;

public static class EasyNetQService
{
    public static async Task Run(HostApplicationBuilder builder, Uri brokerUrl)
    {
        var (services, connectionString) = (builder.Services, brokerUrl.OriginalString);
        // PRINTED AddEasyNetQ
        using var host = builder.Build();
        var bus = host.Services.GetRequiredService<IBus>();
        await bus.PubSub.SubscribeAsync<OrderPlaced>("billing", order => bus.PubSub.PublishAsync(new OrderPaid(order.Id, 19.90m)));
        Console.WriteLine("listening");
        await host.RunAsync();
    }
}
